module github.com/redlatch/redlatch/zkstore

go 1.26.0

require (
	github.com/go-zookeeper/zk v1.0.4
	github.com/redlatch/redlatch v0.0.0-20270105205338-1f1a206c1a25
)

require golang.org/x/text v0.43.0 // indirect
