package peer

import (
	"net"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// A node of feature level 1 has no TLS: it reports a version mismatch, and hangs up on a store that it did not expect.
func TestVacantNodeDetectsDialersWithoutTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, sought := newNetwork(), make(chan bool, 10)
		cfg := config(n, 1)
		cfg.Cluster = func() ident.Incarnation { return ident.Incarnation{} }
		cfg.Vacant = func() bool { return true }
		cfg.Sought = func(_ net.Addr, authenticated bool) { sought <- authenticated }
		join(t, n, cfg)
		dial := func(reportMismatch bool) error {
			nc, err := n.dial(t.Context(), "tcp", "a")
			if err != nil {
				t.Fatal(err)
			}
			defer synctest.Wait()
			defer nc.Close()
			if _, _, err = readHello(nc); err != nil && reportMismatch {
				_, _ = nc.Write(introduction(Version, nil))
			}
			return err
		}
		if err := dial(false); status.CodeOf(err) != status.VersionMismatch || len(sought) != 0 {
			t.Fatalf("a health check got %v and counted %d times", err, len(sought))
		}
		if err := dial(true); status.CodeOf(err) != status.VersionMismatch || len(sought) != 0 {
			t.Fatalf("the first dial got %v and counted %d times", err, len(sought))
		}
		if err := dial(true); err != nil || len(sought) != 1 || <-sought {
			t.Fatalf("the second dial must get a plain hello and count as unauthenticated: %v", err)
		}
	})
}
