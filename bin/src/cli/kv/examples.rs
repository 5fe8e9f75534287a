//! The examples in the help of `quorate kv`.

pub(super) const KV: &str = "\
Reads are linearizable unless you pass --stale.

Examples:
  Set a key, and read it back:
    quorate kv put greeting hello
    quorate kv get greeting
  List the keys that start with config/:
    quorate kv list config/";

pub(super) const PUT: &str = "\
Examples:
  Set a key:
    quorate kv put greeting hello
  Store the contents of a file:
    quorate kv put config/app - < app.toml";

pub(super) const GET: &str = "\
When you read a single key, its value is printed exactly as stored, except that binary data is escaped on a terminal. If that key does not exist, the exit code is 1.

Examples:
  Save a value to a file:
    quorate kv get config/app > app.toml
  Read the keys under a prefix as they were at revision 7:
    quorate kv get config/ --prefix --revision 7";

pub(super) const DELETE: &str = "\
Examples:
  Delete one key; the exit code is 1 if it does not exist:
    quorate kv delete greeting
  Delete all keys under a prefix in one revision:
    quorate kv delete config/ --prefix";

pub(super) const CAS: &str = "\
If the condition is false, the key is not changed and the exit code is 1.

Examples:
  Create a key only if it does not exist:
    quorate kv cas owner ann --if-absent
  Change a key only if it still has the expected value:
    quorate kv cas owner bob --if-value ann";

pub(super) const LIST: &str = "\
Examples:
  List the keys that start with config/, without their values:
    quorate kv list config/ --keys-only";

pub(super) const TXN: &str = "\
You can repeat each flag. Reads see the transaction's own changes. If any condition is false, the --else operations \
run and the exit code is 1.

Examples:
  Move a value to another key, unless the value has changed:
    quorate kv txn --if old value = 5 --delete old --put new 5 --else-get old";

pub(super) const WATCH: &str = "\
Examples:
  Print each change under a prefix, starting at revision 8:
    quorate kv watch config/ --prefix --revision 8";

pub(super) const COMPACT: &str = "\
Examples:
  Discard the history before revision 1000:
    quorate kv compact 1000";

pub(super) const LIMITS: &str = "\
Examples:
  Show the current limits:
    quorate kv limits
  Set a quota, and keep one hour of history:
    quorate kv limits --quota 8GiB --history 1h";
