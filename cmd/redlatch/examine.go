package main

import (
	"context"

	"github.com/jackc/pgx/v5/pgxpool"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/checkup"
	"github.com/redlatch/redlatch/etcdstore"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/pgstore"
	"github.com/redlatch/redlatch/zkstore"
)

// examineService runs doctor's checks for etcd, PostgreSQL or ZooKeeper.
func (a *app) examineService(u storeurl.URL, o *doctorOptions) error {
	conn, err := a.connect(u, func(options any) {
		if pg, ok := options.(*pgstore.Options); ok {
			pg.NoCreate = true
		}
	})
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, terms := context.Background(), checkup.Requirements{TTL: o.ttl, Watch: o.watch}
	d := diagnosis{store: u.Redacted()}
	switch store := conn.Store.(type) {
	case *etcdstore.Store:
		if err = conn.LoginErr; err != nil {
			d.found = []checkup.Finding{{Check: "login", Result: checkup.Fail, Err: err}}
		} else {
			d.found, err = checkup.Etcd(ctx, conn.Client.(*clientv3.Client), store)
		}
	case *pgstore.Store:
		facts := checkup.GatherDatabase(ctx, conn.Client.(*pgxpool.Pool), store, terms)
		d.found, err = checkup.Postgres(facts), facts.Reach
	case *zkstore.Store:
		d.found, err = checkup.ZooKeeper(ctx, store, terms)
	}
	d.unreached(err)
	return a.tell(&d, o)
}
