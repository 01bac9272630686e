-- Deletes the probe keys and returns how many of them were on this server; see topology.go.
return { redis.call('DEL', unpack(KEYS)) }
