//go:build ci

package redis

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/status"
)

// Each command runs once for every call that it makes to the broker, with that call failing. It must return
// an error, or else have the same result as without the failure. After TRYAGAIN nothing may have changed.
func TestBrokerFailureIsNeverHidden(t *testing.T) {
	codes := []status.Code{status.Unavailable, status.NoQuorum}
	for i, command := range dataCommands {
		for _, code := range testscale.Pick([]status.Code{codes[i%len(codes)]}, codes) {
			t.Run(string(code)+"/"+command, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { failEachCall(t, command, code, false) })
			})
		}
	}
}

func TestStreamRepliesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServer(t, Config{Service: serviceOf(openBroker(t))})
		const tooLarge, entryBytes, entries = "-ERR reply exceeds the limit", 6 << 20, 4
		c.do("xgroup create s g 0 mkstream")
		for i := range entries {
			c.do(fmt.Sprintf("xadd s %d-1 f %s", i+1, strings.Repeat("x", entryBytes)))
		}
		expectEntries := func(command string, want int) string {
			t.Helper()
			got := c.do(command)
			if n := len(got) / entryBytes; n != want {
				t.Errorf("%.40s: got %d entries, want %d: %.80s", command, n, want, got)
			}
			return got
		}
		expectEntries("xread streams s 0", 3)
		expectEntries("xread streams"+strings.Repeat(" s", 50)+strings.Repeat(" 0", 50), 11)
		expectEntries("xreadgroup group g ann streams s >", 3)
		expectEntries("xreadgroup group g ann streams s >", 1)
		expectEntries("xreadgroup group g ann streams s 0", 3)
		c.expect("xclaim s g bob 0"+strings.Repeat(" 1-1", 50), tooLarge)
		c.expect("xpending s g", "[4 1-1 4-1 [[ann 4]]]")
		if got := expectEntries("xautoclaim s g bob 0 0", 3); !strings.HasPrefix(got, "[4-1 ") {
			t.Errorf("got %.20s, want the cursor 4-1", got)
		}

		c.do("xgroup create small g 0 mkstream")
		for range 70 {
			c.do("xadd small * f v")
		}
		c.do("xreadgroup group g " + strings.Repeat("c", 1<<20) + " streams small >")
		c.expect("xpending small g - + 100", tooLarge)
		c.expect("xinfo stream small full count 0", tooLarge)
	})
}
