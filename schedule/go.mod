module github.com/redlatch/redlatch/schedule

go 1.27.0

require github.com/netresearch/go-cron v0.19.0
