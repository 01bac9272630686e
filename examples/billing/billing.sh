#!/bin/sh
# usage: billing.sh [YYYY-MM]
#
# Calls your own /srv/bill.sh until it has succeeded for the month. The month has its own record,
# so a new or edited schedule cannot bill it again. By default, the month is that of the scheduled
# time. A failed or interrupted run is repeated, so each charge also needs a unique constraint: see
# "A duplicate payment request" in docs/fencing.md.
#
# Save this script as /srv/billing.sh. Run the commands below with the crontab's REDLATCH_URL.
#
# To deploy the job, stop whatever did the billing before, even a line with "once --per month".
# Record the last month that was billed:
#
#   redlatch once --slot 2026-11 --keep 365d billing/month -- true
#
# Then install this crontab on every host:
#
#   REDLATCH_URL=redis://redis-1:6379/0
#   0 6 1 * * /usr/local/bin/redlatch once --schedule '0 6 1 * *' --tz UTC billing -- /srv/billing.sh
#
# To backfill a month, run the script under the job's lock. It then never overlaps a scheduled run,
# and skips a month that has a record:
#
#   redlatch run -w 1h billing -- /srv/billing.sh 2026-12
#
# A backfill clears no alert. To repeat the latest scheduled time after a failure, run the crontab's
# own command instead.
#
# To change the schedule, follow docs/command/cron.md. If the new time has already passed in a month
# that is not billed yet, backfill that month.
set -eu
month=${1:-${REDLATCH_PERIOD%-??T*}}
exec /usr/local/bin/redlatch once --slot "$month" --keep 365d --wait 5m -E 75 billing/month -- /srv/bill.sh "$month"
