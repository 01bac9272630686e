package agentcmd

import (
	"cmp"

	"github.com/redlatch/redlatch/cmd/redlatch/internal/agent"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/internal/storeurl"
)

// isolate returns a copy of base that ignores all files and variables, if hello requests that.
func isolate(base *app.App, hello agent.Hello) (*app.App, error) {
	if hello.Isolated == nil {
		return base, nil
	}
	usesConfiguration := hello.Namespace != nil || hello.Config != nil || hello.Profile != nil
	if usesConfiguration {
		return nil, exit.Usagef("isolated cannot be combined with namespace, config or profile")
	}
	u, err := isolatedURL(*cmp.Or(hello.Store, new("")), *hello.Isolated)
	if err != nil {
		return nil, exit.Usagef("invalid store URL: %v", err)
	}
	a := new(*base)
	a.IsolatedURL = &u
	return a, nil
}

func isolatedURL(raw string, settings agent.Isolated) (storeurl.URL, error) {
	u, err := storeurl.ParseOne(raw)
	if err != nil {
		return u, err
	}
	if !u.IsRedis() {
		return u, exit.Usagef("isolated requires a Redis store")
	}
	u.SkipHostname = settings.SkipHostname
	if settings.CAData != "" {
		u.TrustCertificates(settings.CAData)
	}
	if settings.SentinelPassword != "" {
		err = u.SetSentinelPassword(settings.SentinelPassword)
	}
	return u, err
}
