//go:build unix

package servertest

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
)

// AddLearner starts a member that does not vote, and waits until it has a leader. The cluster must
// use neither TLS nor authentication yet.
func (c *EtcdCluster) AddLearner() *EtcdMember {
	c.t.Helper()
	m := &EtcdMember{c: c, name: fmt.Sprint("m", len(c.Members))}
	for _, port := range []*int{&m.client, &m.peer, &m.metrics} {
		var err error
		if *port, err = freePort(); err != nil {
			c.t.Fatal(err)
		}
	}
	m.peerURL = fmt.Sprintf("http://127.0.0.1:%d", m.peer)
	Eventually(c.t, Patience, "the cluster to accept a learner", func() bool { return c.announceLearner(m.peerURL) })
	c.Members = append(c.Members, m)
	var all []string
	for _, member := range c.Members {
		all = append(all, member.name+"="+member.peerURL)
	}
	client := "http://" + m.Addr()
	m.args = []string{
		"--name", m.name, "--data-dir", filepath.Join(c.dir, m.name), "--log-level", "error", "--logger", "zap",
		"--listen-client-urls", client, "--advertise-client-urls", client, "--listen-peer-urls", m.peerURL, "--initial-advertise-peer-urls", m.peerURL,
		"--listen-metrics-urls", fmt.Sprintf("http://127.0.0.1:%d", m.metrics),
		"--initial-cluster", strings.Join(all, ","), "--initial-cluster-state", "existing",
	}
	if err := m.run(); err != nil {
		c.t.Fatal(err)
	}
	Eventually(c.t, Patience, "the learner to have a leader", func() bool {
		has, err := m.Metric("etcd_server_has_leader")
		return err == nil && has == 1
	})
	return m
}

// announceLearner reports whether the cluster has added a learner with the given peer URL.
func (c *EtcdCluster) announceLearner(peerURL string) bool {
	body := strings.NewReader(fmt.Sprintf(`{"peerURLs":[%q],"isLearner":true}`, peerURL))
	request, err := http.NewRequestWithContext(c.t.Context(), http.MethodPost, "http://"+c.Members[0].Addr()+"/v3/cluster/member/add", body)
	if err != nil {
		c.t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(request)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}
