"""Every bound of the client, by name. Times are in seconds."""

# How long one master may take to answer, and how long a call tries them all.
TRY_SECONDS = 5.0
CALL_SECONDS = 10.0
# How long a master may take to accept a connection.
CONNECT_SECONDS = 1.0
# How long a client or a participant that ends tries to say so.
FAREWELL_SECONDS = 1.0
# The pause between two tries doubles from the first to the last.
FIRST_PAUSE_SECONDS = 0.02
LAST_PAUSE_SECONDS = 0.2
# Connections to one master that are kept for later calls.
IDLE_CONNECTIONS = 8
# The largest answer, or line of a stream: the largest value in base64, and more.
REPLY_BYTES = 64 << 20

# How long the cluster keeps a session that is not used.
SESSION_SECONDS = 60.0
# Changes that are under way at once; further ones wait. The cluster keeps twice as many answers.
OPEN_CHANGES = 128
# A change goes on in a new session if it finds its own ended, and has surely not been applied.
SESSIONS_PER_CHANGE = 2

# The lease of a participant, unless it asks for another.
LEASE_SECONDS = 5.0
# So many tries of a heartbeat fit into a lease, so that one frozen master does not use it up.
TRIES_PER_LEASE = 4

# The streams that can go on at another master, and after how long a silence they do: three signs of life are missing.
SILENCE_SECONDS = {"v1/feeds/watch": 3.0, "v2/routes/watch": 3.0, "v2/collections/watch": 30.0}

# How many calls of one callback of a writer or query node run at a time: the default, and the most.
THREADS = 4
MOST_THREADS = 256
# The pause before a failed callback, a refused watch of routes or a join with a taken identity is tried again.
RETRY_SECONDS = 1.0
# How long `wait` may delay the handler of a signal.
SIGNAL_SECONDS = 0.5
# How long a read waits at a writer for its tick.
TICK_SECONDS = 2.0
# How many failed loads a query node remembers: more than the masters ever list at once.
FAILED_LOADS = 1_000
# How many of a channel's discarded segments a writer remembers, to tell whether a stale read needs them.
FORGOTTEN_SEGMENTS = 1_000
# The masters' limits for a report: the items in one list, a position in a row log, a segment's location, and the
# reason for a failed load.
REPORT_ITEMS = 1_000
POSITION_BYTES = 256
LOCATION_BYTES = 256
REASON_BYTES = 256
