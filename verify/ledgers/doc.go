// Package ledgers judges redlatch by the data of ordinary applications.
//
// Five applications run together under light load: a wallet on FastAPI and SQLAlchemy, a Django view
// with double clicks, a scheduled job on three hosts, the manual's recipe for Celery, and a webhook
// with alerts. They use their frameworks in common ways, and pass redlatch no optional argument. They
// are in testdata/apps.
//
// Each piece of work calls a provider, and then adds an entry to a table without a unique
// constraint. The provider, that database and Celery's broker stay up. Only the store of the locks
// meets the events, such as a restart or a failover.
//
// The same applications run on the working tree, on the last release, and on redis-py's Lock, which
// testdata/peer puts behind redlatch's interface. Each cell of the table has four figures:
//
//   - Wrong entries are work that was confirmed but is missing, or that was done twice.
//   - Excused repeats are once jobs that finished during an outage that outlasted their lease, or up
//     to 5 s before it. No client could record them.
//   - Stopped work called the provider but added no entry, or was refused while the store was healthy.
//   - The gap is the longest time in which one of the web applications confirmed no request.
//
// A cell fails if the working tree has a wrong entry, or stops more work than the last release.
package ledgers
