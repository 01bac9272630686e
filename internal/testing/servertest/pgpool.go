//go:build unix

package servertest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

const pgpoolSettings = `backend_clustering_mode = 'streaming_replication'
listen_addresses = '127.0.0.1'
port = %[1]d
pcp_listen_addresses = ''
socket_dir = '%[2]s'
unix_socket_directories = '%[2]s'
pcp_socket_dir = '%[2]s'
logdir = '%[2]s'
memqcache_oiddir = '%[2]s/oids'
pid_file_name = '%[2]s/pid'
pool_passwd = ''
sr_check_user = 'postgres'
load_balance_mode = on
backend_hostname0 = '127.0.0.1'
backend_port0 = %[3]d
backend_weight0 = 0
backend_flag0 = 'DISALLOW_TO_FAILOVER'
backend_hostname1 = '127.0.0.1'
backend_port1 = %[4]d
backend_weight1 = 1
%[5]s
`

// Pgpool starts Pgpool-II with extra lines of pgpool.conf, and returns its URL. It sends every read
// that it can to the standby, and runs until the test ends.
func (s *PostgresServer) Pgpool(standby *PostgresServer, settings string) string {
	s.t.Helper()
	program, programErr := findProgram("pgpool")
	port, portErr := freePort()
	if err := errors.Join(programErr, portErr); err != nil {
		s.t.Fatal(err)
	}
	config, users := filepath.Join(s.dir, "pgpool.conf"), filepath.Join(s.dir, "pcp.conf")
	text := fmt.Sprintf(pgpoolSettings, port, s.dir, s.port, standby.port, settings)
	if err := errors.Join(os.WriteFile(config, []byte(text), 0o644), os.WriteFile(users, nil, 0o644)); err != nil {
		s.t.Fatal(err)
	}
	output, err := os.Create(config + ".log")
	if err != nil {
		s.t.Fatal(err)
	}
	defer output.Close()
	p, err := s.group.start(output, s.dir, nil, program, "--dont-detach", "--config-file", config, "--pcp-file", users)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() {
		if s.t.Failed() {
			s.t.Logf("log tail of pgpool:\n%s", bouncerLogTail(output.Name()))
		}
		if err := p.stop(syscall.SIGQUIT); err != nil { // SIGKILL would leak shared memory
			s.t.Error(err)
		}
	})
	Eventually(s.t, Patience, "Pgpool-II to start", func() bool {
		log, _ := os.ReadFile(output.Name())
		return strings.Contains(string(log), "successfully started")
	})
	return strings.Replace(s.URL(), s.Addr(), fmt.Sprint("127.0.0.1:", port), 1)
}
