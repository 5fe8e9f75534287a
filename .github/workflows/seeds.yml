# Simulator seeds. On each change: a fixed range, which fails the build. Each night: new seeds, a search on both levels.
name: seeds

on:
  pull_request:
  push:
    branches: [main]
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      budget:
        description: How long the search runs (30m, 2h)
        default: 30m

permissions:
  contents: read

jobs:
  fixed:
    if: github.event_name == 'pull_request' || github.event_name == 'push'
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cargo/registry
            target
            target-sim
          key: seeds-${{ runner.os }}-${{ hashFiles('Cargo.lock') }}
      - name: Core level
        run: cargo sim run --seeds 0..20000 --duration 5..15 --all-marks --all-rules --junit core.xml --keep kept.jsonl
      - name: The copy in which bugs can be planted runs as the sources do
        run: for seed in 0 1 2 3; do test "$(cargo sim hash $seed)" = "$(cargo planted sim hash $seed)"; done
      - name: Stack level
        run: cargo sim run --level stack --seeds 0..200 --junit stack.xml --keep kept.jsonl
      - name: Planted bugs
        run: cargo planted sim bugs --gate && cargo planted sim-stack bugs --gate
      - name: Failover, jobs and moved tasks
        run: cargo sim latency --ceilings --seeds 0..30
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: seeds
          if-no-files-found: ignore
          path: |
            repro/
            core.xml
            stack.xml
            kept.jsonl

  search:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 330
    strategy:
      fail-fast: false
      matrix:
        # `sim` is the core level, and `sim-stack` the real runtime on madsim.
        level: [sim, sim-stack]
        shard: [1, 2, 3, 4]
    steps:
      - uses: actions/checkout@v4
      - name: New seeds
        env:
          LEVEL: ${{ matrix.level }}
          NIGHT: ${{ github.run_number }}
          BUDGET: ${{ inputs.budget || '30m' }}
          SHARD: ${{ matrix.shard }}/4
        run: >
          cargo "$LEVEL" run --seeds "${NIGHT}000000..${NIGHT}999999" --shard "$SHARD" --budget "$BUDGET"
          --output json --junit search.xml --keep kept.jsonl
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: search-${{ matrix.level }}-${{ matrix.shard }}
          if-no-files-found: ignore
          path: |
            repro/
            search.xml
            kept.jsonl

  # All that was ever kept, as one file and one page.
  results:
    if: always() && (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch')
    needs: search
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - uses: actions/cache/restore@v4
        with:
          path: all.jsonl
          key: results-${{ github.run_id }}
          restore-keys: results-
      - uses: actions/download-artifact@v4
        with:
          pattern: search-*
          path: shards
      - name: Merge and draw
        run: |
          touch all.jsonl
          find shards -name kept.jsonl -print0 |
            xargs -0 cargo sim results all.jsonl --merge all.jsonl --html results.html
      - uses: actions/cache/save@v4
        with:
          path: all.jsonl
          key: results-${{ github.run_id }}
      - uses: actions/upload-artifact@v4
        with:
          name: results
          path: |
            all.jsonl
            results.html
