package zkstore

import (
	"errors"
	"strings"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/redlatch/redlatch/driver"
	"github.com/redlatch/redlatch/lease"
)

func TestNodesArePrivateToUser(t *testing.T) {
	f := newFixture(t)
	f.User, f.Password = "ann", "s3cret"
	mustJoin(t, f.open(), claim(longTTL), lease.Held)
	mustJoin(t, f.open(), claim(longTTL), lease.Waiting)
	for user, password := range map[string]string{"ann": "other-s3cret", "": ""} {
		f.User, f.Password = user, password
		_, joinErr := f.open().Join(testContext(t), "n", claim(longTTL))
		_, inspectErr := f.open().Inspect(testContext(t), "unused")
		for _, err := range []error{joinErr, inspectErr} {
			if !isFault(err, driver.Denied) || !strings.Contains(err.Error(), f.Root) || strings.Contains(err.Error(), "s3cret") {
				t.Errorf("user %q: error = %v", user, err)
			}
		}
	}
}

func TestNoPermissionIsNeededAboveRoot(t *testing.T) {
	f := newFixture(t)
	team := f.Root + "/team"
	_, err := f.raw.Multi(
		&zk.CreateRequest{Path: f.Root, Acl: zk.WorldACL(zk.PermAll)},
		&zk.CreateRequest{Path: team, Acl: zk.DigestACL(zk.PermAll, "ann", "s3cret")})
	check(t, err)
	_, err = f.raw.SetACL(f.Root, zk.WorldACL(zk.PermRead), -1)
	check(t, err)
	for _, root := range []string{team, team + "/app/locks"} {
		f.Options = Options{Root: root, User: "ann", Password: "s3cret"}
		lockAndUnlock(t, f.open())
	}
	if _, _, err := f.raw.Children(team + "/app"); !errors.Is(err, zk.ErrNoAuth) {
		t.Errorf("anonymous read under a private node: error = %v, want %v", err, zk.ErrNoAuth)
	}
}

func TestUsersShareAncestorsOfTheirRoots(t *testing.T) {
	f := newFixture(t)
	parent := f.Root + "/locks/"
	for _, user := range []string{"ann", "bob"} {
		f.Options = Options{Root: parent + user, User: user, Password: "s3cret"}
		lockAndUnlock(t, f.open())
	}
}
