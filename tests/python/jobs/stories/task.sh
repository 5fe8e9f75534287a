# The task of every story. It writes to $JOURNAL when it begins to serve, and when it gets SIGTERM.

[ "$RELEASE" = broken ] && exit 1

# A killed task cannot write. The count of healthy tasks is lowest just before one starts, so each new task notes
# who has died, and nobody has to look at the right moment. A zombie has no working directory.
while read -r what pid _; do
    if [ "$what" = serves ] && [ ! -e "/proc/$pid/cwd" ]; then
        echo "died $pid" >>"$JOURNAL"
    fi
done <"$JOURNAL"

trap 'echo "stops $$" >>"$JOURNAL"; exit 143' TERM
echo "serves $$ $QUORATE_JOB $QUORATE_TASK $QUORATE_EPOCH $MACHINE $RELEASE" >>"$JOURNAL"

# The health check passes only now, so a change cannot get ahead of the journal.
: >ready

while :; do
    sleep 600 &
    wait
done
