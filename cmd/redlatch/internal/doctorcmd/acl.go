package doctorcmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/internal/storeurl"
	"github.com/redlatch/redlatch/lease"
)

// aclJSON is what a user of a Redis server has to be allowed, redlatch.acl/v1.
type aclJSON struct {
	Schema string      `json:"schema"`
	User   string      `json:"user"`
	Rule   string      `json:"rule"` // the whole command; PASSWORD is to be replaced
	Rights []rightJSON `json:"rights"`
}

type rightJSON struct {
	Rule    string `json:"rule"`
	Without string `json:"without,omitempty"` // what there is not without it; left out: locks
}

// printACL prints the command that makes a user who may do what redlatch does, and no more.
func printACL(a *app.App, u storeurl.URL) error {
	one, err := a.ConnectAnyRedis(u)
	if err != nil {
		return err
	}
	defer one.Shutdown()
	doc := aclJSON{Schema: "redlatch.acl/v1", User: cmp.Or(u.User, "redlatch")}
	words := []string{"ACL SETUSER", lease.Printable(doc.User), "reset on >PASSWORD"}
	for _, r := range one.Store.Rights() {
		words = append(words, r.Rule)
		doc.Rights = append(doc.Rights, rightJSON{r.Rule, r.Without})
	}
	doc.Rule = strings.Join(words, " ")
	if a.JSON {
		a.PrintJSON(a.Stdout, doc)
		return nil
	}
	fmt.Fprintln(a.Stdout, doc.Rule)
	a.Infof("put a password in the place of PASSWORD; ACL SAVE, or CONFIG REWRITE, makes it last")
	for _, old := range oldServers {
		if unknown := old.unsupported(doc.Rights); unknown != "" {
			a.Infof("%s refuses %s: leave that out, redlatch does without it there", old.name, unknown)
		}
	}
	return nil
}

// oldServer is one that takes an ACL, but not all of its rules.
type oldServer struct {
	name  string
	lacks []string // what the rules begin with
}

var oldServers = []oldServer{
	{"Redis 6.0", []string{"resetchannels", "&"}},
	{"Redis before 7", []string{"+spublish", "+ssubscribe", "+sunsubscribe"}},
}

func (o oldServer) unsupported(rights []rightJSON) string {
	var rules []string
	for _, r := range rights {
		if slices.ContainsFunc(o.lacks, func(prefix string) bool { return strings.HasPrefix(r.Rule, prefix) }) {
			rules = append(rules, r.Rule)
		}
	}
	return strings.Join(rules, " ")
}
