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
  # Each job needs only one build of the simulator. Its limit is about twice what it needs on two 2 GHz cores without a cache.
  fixed:
    name: fixed (${{ matrix.name }})
    if: github.event_name == 'pull_request' || github.event_name == 'push'
    runs-on: ubuntu-latest
    timeout-minutes: ${{ matrix.minutes }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: core
            minutes: 120
            run: |
              cargo sim run --seeds 0..20000 --duration 5..15 --all-marks --all-rules --junit core.xml --keep kept.jsonl
              cargo sim latency --ceilings --seeds 0..30
          - name: stack
            minutes: 90
            run: cargo sim-stack run --seeds 0..200 --junit stack.xml --keep kept.jsonl
          - name: planted-core
            minutes: 120
            run: cargo planted sim bugs --gate
          - name: planted-stack
            minutes: 120
            run: cargo planted sim-stack bugs --gate
          # Unless a bug is switched on, the copy with the planted bugs must behave like the sources.
          - name: planted-copy
            minutes: 90
            run: for seed in 0 1 2 3; do real=$(cargo sim hash $seed); test "$real" = "$(cargo planted sim hash $seed)"; done
    steps:
      - uses: actions/checkout@v4
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.name }}
          workspaces: |
            . -> target
            . -> target-sim
      - run: ${{ matrix.run }}
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: seeds-${{ matrix.name }}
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
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.level }}
          workspaces: |
            . -> target
            . -> target-sim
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

  # How many random bugs the simulator catches. Each night draws a new sample.
  mutants:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v4
      - uses: Swatinem/rust-cache@v2
        with:
          key: mutants
      - name: Score a new sample
        shell: bash
        env:
          NIGHT: ${{ github.run_number }}
        run: cargo planted mutants --draw "$NIGHT" --sample 100 --duration 5..15 --output json | tee mutants.jsonl
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: mutants
          path: mutants.jsonl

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
