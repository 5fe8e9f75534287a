"""Every bound of the store, by name."""

# How often a process joins again after the cluster has removed it, before it leaves that to whoever has started it.
JOINS = 100
# The body of a request to any process.
REQUEST_BYTES = 16 << 20
# The most rows that a search returns.
NEIGHBOURS = 100_000

# How often an insert asks for room, if that has expired before the rows have their timestamp.
ASSIGNMENTS = 5
# How long a search tries: longer than a change of leader and the end of a lease take together.
SEARCH_SECONDS = 30.0
# Its pause while the routes lead to no answer.
SEARCH_PAUSE_SECONDS = 0.05
# How long a writer waits for the tick of a search, and how long a proxy waits for any answer.
TICK_SECONDS = 2.0
ANSWER_SECONDS = 3.0

# Files that are stored or loaded between two heartbeats, so that the lease does not end meanwhile.
FILES_PER_HEARTBEAT = 8
# Items in one report or page, and segments in one compaction: the masters take no more.
PAGE = 1_000
MERGED_SEGMENTS = 64
# The pause between two rounds of the compactor.
COMPACTION_SECONDS = 0.5
