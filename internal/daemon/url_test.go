package daemon

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/faultfs"
	"github.com/quirelog/quire/internal/fleet"
	"github.com/quirelog/quire/internal/transport"
)

func TestCredentialURLsWorkWhileNodeIsDown(t *testing.T) {
	port, err := fleet.FreePort(1)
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
	updated, _ := transport.ReplaceAddresses(first, addrs.Load().(string))
	admin := dial(t, first) // it names only the first node
	shop := grant(t, admin, "shop", "read:*")
	eventually(t, func() bool {
		s, err := admin.ClusterStatus(t.Context())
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
