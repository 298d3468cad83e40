package quire

import (
	"testing"

	"github.com/quirelog/quire/status"
)

// This test only validates the addresses and does not listen on them.
func TestNonLoopbackListenerRequiresInsecure(t *testing.T) {
	for _, addr := range []string{":4600", "0.0.0.0:4600", "[::]:4600"} {
		var closed, opened config
		WithListener(addr)(&closed)
		for _, o := range []Option{WithInsecure(), WithListener(addr)} {
			o(&opened)
		}
		if err := closed.check(); status.CodeOf(err) != status.InsecureListen {
			t.Errorf("%s: %v, want %s", addr, err, status.InsecureListen)
		}
		if err := opened.check(); err != nil {
			t.Errorf("check(%s) with insecure listening allowed = %v, want no error", addr, err)
		}
	}
}
