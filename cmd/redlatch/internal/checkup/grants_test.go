package checkup

import (
	"strings"
	"testing"

	"github.com/redlatch/redlatch/redisstore"
)

func TestParseDenial(t *testing.T) {
	for reply, want := range map[string]verdict{
		"NOPERM this user has no permissions to run the 'get' command or its subcommand":       commandDenied, // Redis 6.2
		"NOPERM this user has no permissions to access one of the keys used as arguments":      keyDenied,
		"NOPERM this user has no permissions to access one of the channels used as arguments":  channelDenied,
		"NOPERM User u has no permissions to run the 'get' command":                            commandDenied, // Redis 7.2 and later, Valkey
		"NOPERM No permissions to access a key":                                                keyDenied,
		"NOPERM No permissions to access a channel":                                            channelDenied,
		"NOPERM No permissions to access database":                                             databaseDenied, // Valkey 9.1
		"User u has no permissions to access database get":                                     databaseDenied, // its ACL DRYRUN
		"This user has no permissions to access the 'lock:n' key":                              keyDenied,      // ACL DRYRUN
		"User u has no permissions to access the 'lock:n' channel":                             channelDenied,
		"ERR Command 'ZADD' not found":                                                         noCommand,
		"ERR unknown subcommand 'SHARDNUMSUB'. Try PUBSUB HELP.":                               noCommand,
		"ERR unknown command 'ZADD', with args beginning with: 'lock:{lock:n}\\x02q' '1' 'x' ": noCommand,
	} {
		if got, known := parseDenial(reply); !known || got != want {
			t.Errorf("%q: %v, %v, want %v", reply, got, known, want)
		}
	}
}

// In a database that the user may not access, Valkey denies even the permission probes.
func TestDeniedDatabase(t *testing.T) {
	f := healthy()
	f.Grants.wanted = []redisstore.Right{{Rule: "~lock:*"}, {Rule: "+eval"}, {Rule: "+get"}}
	f.Grants.record(f.Grants.wanted[1:], []verdict{databaseDenied})
	f.Scripts, f.Transactions = errSilent, errSilent
	rights := findingOf(t, Redis(f), "rights")
	if rights.Result != Fail || !strings.Contains(rights.Reason, "lacks alldbs,") || !strings.HasPrefix(rights.Fix, "ACL SETUSER app alldbs,") {
		t.Errorf("%+v", rights)
	}
	if scripts := findingOf(t, Redis(f), "scripts"); !strings.Contains(scripts.Fix, "alldbs") {
		t.Errorf("%+v", scripts)
	}
}
