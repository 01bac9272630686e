package filestore

import (
	"time"

	"github.com/redlatch/redlatch/internal/elapsed"
)

func thisHost() host { return host{boot: elapsed.BootID(), uptime: elapsed.Uptime, wall: time.Now} }
