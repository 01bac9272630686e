package doctorcmd

import (
	"context"
	"database/sql"

	"github.com/jackc/pgx/v5/pgxpool"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/checkup"
	"github.com/redlatch/redlatch/etcdstore"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/mysqlstore"
	"github.com/redlatch/redlatch/pgstore"
	"github.com/redlatch/redlatch/zkstore"
)

// examineService runs doctor's checks for etcd, PostgreSQL, MySQL or ZooKeeper.
func examineService(a *app.App, u storeurl.URL, o *doctorOptions) error {
	conn, err := a.Connect(u, func(options any) {
		switch options := options.(type) {
		case *pgstore.Options:
			options.NoCreate = true
		case *mysqlstore.Options:
			options.NoCreate = true
		}
	})
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, required := context.Background(), checkup.Requirements{TTL: o.ttl, Watch: o.watch}
	d := diagnosis{store: u.Redacted()}
	switch store := conn.Store.(type) {
	case *etcdstore.Store:
		err = conn.LoginErr
		if err != nil {
			d.findings = []checkup.Finding{{Check: "login", Result: checkup.Fail, Err: err}}
		} else {
			d.findings, err = checkup.Etcd(ctx, conn.Client.(*clientv3.Client), store)
		}
	case *pgstore.Store:
		facts := checkup.GatherDatabase(ctx, conn.Client.(*pgxpool.Pool), store, required)
		d.findings, err = checkup.Postgres(facts), facts.Reach
	case *mysqlstore.Store:
		facts := checkup.GatherMySQL(ctx, conn.Client.(*sql.DB), store, required)
		d.findings, err = checkup.MySQL(facts), facts.Reach
	case *zkstore.Store:
		d.findings, err = checkup.ZooKeeper(ctx, store, required)
	}
	d.recordUnreachable(err)
	return report(a, &d, o)
}
