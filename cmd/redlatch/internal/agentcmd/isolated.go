package agentcmd

import (
	"github.com/redlatch/redlatch/cmd/redlatch/internal/agent"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/app"
	"github.com/redlatch/redlatch/cmd/redlatch/internal/exit"
	"github.com/redlatch/redlatch/internal/storeurl"
)

// openStore opens the configured store, or an isolated one. No file or variable affects the latter.
func openStore(a *app.App, hello agent.Hello) (*app.Store, error) {
	if hello.Isolated == nil {
		return a.Open()
	}
	usesConfiguration := hello.Namespace != nil || hello.Config != nil || hello.Profile != nil
	if usesConfiguration {
		return nil, exit.Usagef("isolated cannot be combined with namespace, config or profile")
	}
	u, err := isolatedURL(a.StoreFlag, *hello.Isolated)
	if err != nil {
		return nil, exit.Usagef("invalid store URL: %v", err)
	}
	return a.OpenIsolated(u)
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
