//go:build ci

package daemon

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli/devcluster"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

func TestCredentialURLsWorkWhileNodeIsDown(t *testing.T) {
	t.Parallel()
	port, err := devcluster.FreePort(1)
	if err != nil {
		t.Fatal(err)
	}
	var first string
	var addrs atomic.Value
	nodes := make([]*running, 3)
	for i := range nodes {
		cfg := config(faultfs.New(faultfs.Config{}))
		cfg.Secure = true
		cfg.Cluster = &ClusterConfig{
			Name: fmt.Sprint("n", i+1), Peer: fmt.Sprint("127.0.0.1:", port+i), Secret: []byte("a secret of the tests"),
			Join: []string{fmt.Sprint("127.0.0.1:", port)},
		}
		if i == 0 {
			cfg.FirstAdmin = func(url string) (func(), error) { first = url; return func() {}, nil }
			cfg.AddressesChanged = func(list string) { addrs.Store(list) }
		}
		nodes[i] = run(t, cfg)
	}
	eventually(t, func() bool {
		list, _ := addrs.Load().(string)
		return strings.Count(list, ",") == 2
	})
	updated, _ := tlsconf.ReplaceAddresses(first, addrs.Load().(string))
	admin := dial(t, first) // it names only the first node
	shop := grant(t, admin, "shop", "read:*")
	eventually(t, func() bool {
		s, err := admin.Admin().ClusterStatus(t.Context())
		return err == nil && len(s.Vnodes[0].Voters) == 3
	})
	nodes[0].stop()
	if err := nodes[0].end(t); err != nil {
		t.Fatal(err)
	}
	for _, url := range []string{updated, shop} {
		eventually(t, func() bool { // a follower learns of the new token a moment later
			c, err := client.Dial(t.Context(), url)
			return err == nil && c.Close() == nil
		})
	}
}

func TestRestartedSecureNodeIsNotReadyWithoutMajority(t *testing.T) {
	t.Parallel()
	port, err := devcluster.FreePort(2)
	if err != nil {
		t.Fatal(err)
	}
	var admin string
	configs, nodes := make([]Config, 3), make([]*running, 3)
	for i := range nodes {
		configs[i] = config(faultfs.New(faultfs.Config{}))
		configs[i].Secure, configs[i].HTTP = true, fmt.Sprint("127.0.0.1:", port+3+i)
		configs[i].Cluster = &ClusterConfig{
			Name: fmt.Sprint("n", i+1), Peer: fmt.Sprint("127.0.0.1:", port+i), Secret: []byte("a secret of the tests"),
			Join: []string{fmt.Sprint("127.0.0.1:", port)},
		}
		configs[i].FirstAdmin = func(url string) (func(), error) { admin = url; return func() {}, nil }
		nodes[i] = run(t, configs[i])
	}
	c := dial(t, admin)
	eventually(t, func() bool {
		s, err := c.Admin().ClusterStatus(t.Context())
		return err == nil && len(s.Vnodes[0].Voters) == 3
	})
	for _, n := range nodes {
		n.stop()
	}
	for _, n := range nodes {
		_ = n.end(t)
	}
	last := nodes[2]
	ctx, stop := context.WithCancel(t.Context())
	go func() { last.ended <- Run(ctx, configs[2]) }()
	defer func() { stop(); _ = last.end(t) }()
	eventually(t, func() bool {
		resp, err := http.Get("http://" + last.http + "/healthz")
		return err == nil && resp.Body.Close() == nil
	})
	if code, body := last.ready(t); code != http.StatusServiceUnavailable {
		t.Errorf("/readyz of a node that rejects all logins: %d %s", code, body)
	}
}
