package redis

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
)

const largeEntryBytes = 300 << 10

// withUnreadReply returns a client of a server that has memory for replies with about three large entries, and a client
// that holds memory for an unread reply with one. The streams s and t have five large entries and the group g each.
func withUnreadReply(t *testing.T) (c, stalled *pipeClient) {
	c = newServer(t, Config{Service: serviceOf(openBroker(t)), SharedMemory: 1 << 20})
	for _, key := range []string{"s", "t"} {
		for i := range 5 {
			c.do(fmt.Sprintf("xadd %s %d-1 f %s", key, i+1, strings.Repeat("x", largeEntryBytes)))
		}
		c.expect("xgroup create "+key+" g 0", "OK")
	}
	stalled = connect(t, c.server)
	stalled.send("xrange s - + count 1")
	synctest.Wait()
	return c, stalled
}

func (c *pipeClient) expectLargeEntries(command string, want int) {
	c.t.Helper()
	if got := c.do(command); len(got)/largeEntryBytes != want {
		c.t.Errorf("%s: got %d entries, want %d: %.80s", command, len(got)/largeEntryBytes, want, got)
	}
}

func TestGetWithoutMemoryCanBeRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stalled := withUnreadReply(t)
		for range 3 {
			c.do("append k " + strings.Repeat("x", largeEntryBytes))
		}
		c.expect("get k", "-TRYAGAIN reply memory limit")
		c.expect("strlen k", fmt.Sprint(3*largeEntryBytes))

		stalled.read()
		c.expectNoReservedMemory()
		c.expectLargeEntries("get k", 3)
		c.expectNoReservedMemory()
	})
}

func TestStreamReplyEndsWhenMemoryRunsOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stalled := withUnreadReply(t)
		c.expect("xrange s - +", "-TRYAGAIN reply memory limit")
		c.expectLargeEntries("xread streams s 0", 2)
		for _, want := range []int{2, 2, 1} {
			c.expectLargeEntries("xreadgroup group g ann streams s >", want)
		}
		c.expectLargeEntries("xreadgroup group g ann streams s 0", 2)
		c.expect("xclaim s g bob 0 1-1 2-1 3-1", "-TRYAGAIN reply memory limit")
		c.expect("xpending s g", "[5 1-1 5-1 [[ann 5]]]")
		c.expectLargeEntries("xautoclaim s g bob 0 0", 2)
		c.expect("xpending s g", "[5 1-1 5-1 [[ann 3] [bob 2]]]")

		stalled.read()
		c.expectNoReservedMemory()
		c.expectLargeEntries("xrange s - +", 5)
		c.expectNoReservedMemory()
	})
}

func TestGroupReadOfSeveralStreamsLosesNothingWhenMemoryRunsOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, stalled := withUnreadReply(t)
		for total := 0; total < 10; {
			got := c.do("xreadgroup group g ann streams s t > >")
			n := len(got) / largeEntryBytes
			if total += n; n == 0 || n > 2 {
				t.Fatalf("got %d entries, want 1 or 2: %.80s", n, got)
			}
		}
		stalled.read()
		c.expectNoReservedMemory()
	})
}

func TestGroupReadWithoutMemoryCanBeRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := withUnreadReply(t)
		connect(t, c.server).send("xrange s - + count 2")
		synctest.Wait()
		c.expect("xgroup create empty g 0 mkstream", "OK")
		c.expect("xreadgroup group g new streams empty s > >", "-TRYAGAIN reply memory limit")
	})
}
