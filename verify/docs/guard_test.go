package docs

import (
	"context"
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/redlatch/redlatch"
	"github.com/redlatch/redlatch/etcdstore"
	"github.com/redlatch/redlatch/internal/testing/servertest"
	"github.com/redlatch/redlatch/pgstore"
)

// "Work in the same database" in docs/fencing.md links to these two examples.

func sendInvoices(ctx context.Context, locks *redlatch.Locker, pool *pgxpool.Pool) error {
	err := locks.Do(ctx, "invoices/2026-12", redlatch.Options{}, func(ctx context.Context, held *redlatch.Held) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			if err := pgstore.Guard(ctx, tx, held); err != nil {
				return err
			}
			_, err := tx.Exec(ctx, "UPDATE invoices SET sent = now() WHERE month = '2026-12'")
			return err
		})
	})
	return err
}

func shipOrder(ctx context.Context, client *clientv3.Client, store *etcdstore.Store, held *redlatch.Held) error {
	guard, err := store.Guard(held.StoreName(), held.Token())
	if err != nil {
		return err
	}
	done, err := client.Txn(ctx).If(guard).Then(clientv3.OpPut("orders/42", "shipped")).Commit()
	if err == nil && !done.Succeeded {
		err = redlatch.ErrLost // nothing was written
	}
	return err
}

func TestPostgresGuardExampleCommits(t *testing.T) {
	t.Parallel()
	server := servertest.Postgres(t)
	server.Query("CREATE TABLE invoices (month text, sent timestamptz); INSERT INTO invoices VALUES ('2026-11'), ('2026-12')")
	pool, err := pgxpool.New(t.Context(), server.URL())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	store, err := pgstore.New(pool, pgstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })

	if err := sendInvoices(t.Context(), locker(t, store), pool); err != nil {
		t.Fatal(err)
	}
	if sent := server.Query("SELECT month FROM invoices WHERE sent IS NOT NULL"); sent != "2026-12" {
		t.Errorf("sent the invoices of %q, want 2026-12", sent)
	}
}

func TestEtcdGuardExampleWritesOnlyUnderTheLock(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	client := etcdClient(t, servertest.Etcd(t, servertest.EtcdConfig{}))
	store := etcdstore.New(client, etcdstore.Options{})
	t.Cleanup(func() { _ = store.Close() })
	held, err := locker(t, store).Lock(ctx, "orders/42", redlatch.Options{})
	if err != nil {
		t.Fatal(err)
	}

	if err := errors.Join(shipOrder(ctx, client, store, held), held.Unlock()); err != nil {
		t.Fatal(err)
	}
	if err := shipOrder(ctx, client, store, held); !errors.Is(err, redlatch.ErrLost) {
		t.Errorf("a write after the release = %v, want ErrLost", err)
	}
	order, err := client.Get(ctx, "orders/42")
	if err != nil {
		t.Fatal(err)
	}
	if len(order.Kvs) != 1 || order.Kvs[0].Version != 1 {
		t.Errorf("the order is %v, want one write", order.Kvs)
	}
}

func etcdClient(t *testing.T, cluster *servertest.EtcdCluster) *clientv3.Client {
	t.Helper()
	client, err := clientv3.New(clientv3.Config{Endpoints: cluster.Addrs(), Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Close() })
	return client
}
