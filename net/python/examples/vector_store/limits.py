"""Every bound of the store, by name."""

# How often a proxy joins again after the cluster has removed it, before it leaves that to whoever has started it.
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
# How long a proxy waits for any answer: longer than a writer waits for the tick of a search.
ANSWER_SECONDS = 3.0

# How long a repair waits for the flush, which the masters end after a minute; and for a registered segment's load.
FLUSH_SECONDS = 70.0
LOAD_SECONDS = 60.0

# The most channels that the masters give to one writer.
CHANNELS = 4_096
# Items in one request or page, and segments in one compaction: the masters take no more.
PAGE = 1_000
MERGED_SEGMENTS = 64
# The pause between two rounds of the compactor.
COMPACTION_SECONDS = 0.5
