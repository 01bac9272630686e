package main

import (
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/redlatch/redlatch/etcdstore"
	"github.com/redlatch/redlatch/filestore"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/lease"
	"github.com/redlatch/redlatch/zkstore"
)

func (a *app) keysCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "keys NAME",
		Short: "show where the store keeps a lock",
		Example: `redlatch keys nightly/report
redlatch keys --json nightly/report | jq -r '.keys[].key'`,
		Long: `Print the keys, file, row or node of a lock, for use with other tools. A key exists only
while it is needed. Some keys contain control characters to prevent collisions, so keys
are quoted in the form that the redis-cli prompt accepts.

Deleting a key revokes the lock without waiting for its holder. Prefer redlatch break,
which notifies the holder and waits for it to stop.`,
		Annotations:       map[string]string{exitCodes: "  0  success\n 64  invalid flag, name or store URL\n 78  the configuration is invalid"},
		Args:              lookedAt,
		ValidArgsFunction: a.completeNames,
		RunE:              func(_ *cobra.Command, args []string) error { return a.keys(args[0]) },
	}
}

// keysJSON is where a lock is kept, redlatch.keys/v1.
type keysJSON struct {
	Schema string    `json:"schema"`
	Name   string    `json:"name"`
	Keys   []keyJSON `json:"keys"`
	Store  string    `json:"store"`
}

type keyJSON struct {
	Key  string `json:"key"`
	Type string `json:"type"`
	What string `json:"what"`
}

func (a *app) keys(name string) error {
	a.readOnly = true
	store, err := a.open()
	if err != nil {
		return err
	}
	defer store.close()
	u, err := storeurl.Parse(store.raw)
	if err != nil {
		return usage("invalid store URL: %v", err)
	}
	doc := keysJSON{Schema: "redlatch.keys/v1", Name: name, Keys: []keyJSON{}, Store: store.name}
	full := store.full(name)
	switch u.Kind {
	case storeurl.File:
		doc.Keys = append(doc.Keys, keyJSON{filestore.File(u.Dir, full), "file", "the lock's holders and waiters"})
	case storeurl.Etcd:
		doc.Keys = append(doc.Keys, keyJSON{etcdstore.Options{Prefix: u.EtcdPrefix()}.Keys(full), "prefix", "the prefix of all the lock's keys"})
	case storeurl.Postgres:
		doc.Keys = append(doc.Keys, keyJSON{full, "row", "the lock's holders and waiters, in the table redlatch_locks"})
	case storeurl.ZooKeeper:
		doc.Keys = append(doc.Keys, keyJSON{zkstore.Options{Root: u.Root}.Path(full), "node", "the lock's holders and waiters"})
	case storeurl.Redis, storeurl.Sentinel, storeurl.Cluster, storeurl.Redlock: // where there are several, each has the same
		c, err := a.connectAnyRedis(u)
		if err != nil {
			return err
		}
		defer c.close()
		for _, k := range c.store.Keys(full) {
			doc.Keys = append(doc.Keys, keyJSON(k))
		}
	}
	if a.json {
		a.document(a.out, doc)
		return nil
	}
	if len(doc.Keys) == 0 {
		a.info("%s keeps its locks in the memory of one process", store.name)
		return nil
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "KEY\tTYPE\tWHAT")
	for _, k := range doc.Keys {
		shown := lease.Printable(k.Key)
		if u.Kind != storeurl.File {
			shown = strconv.QuoteToASCII(k.Key)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", shown, k.Type, k.What)
	}
	_ = w.Flush() // into a string
	fmt.Fprint(a.out, b.String())
	return nil
}
