# A nightly job that fails on its first attempt.
# shellcheck shell=sh
log=report.log
echo start >>"$log"
sleep 0.2 # long enough for a second holder to show in the log
if mkdir attempted 2>/dev/null; then
	echo failed >>"$log"
	echo "report failed"
	exit 3
fi
echo "done" >>"$log"
echo "report written"
