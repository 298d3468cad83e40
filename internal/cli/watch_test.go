//go:build ci

package cli_test

import (
	"bytes"
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/cli"
	"github.com/quirelog/quire/record"
)

// A watch that is overtaken by compaction reports a gap and continues with the current values.
func TestWatchResyncsAfterCompactionGap(t *testing.T) {
	t.Parallel()
	addr := broker(t)
	c, err := client.Dial(t.Context(), addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	key := bytes.Repeat([]byte("k"), record.MaxKey) // a large key makes counter records large too
	large := strings.Repeat("x", mib)
	put := func(value string) error { _, err := c.Cache("cache").Put(t.Context(), key, []byte(value)); return err }
	add := func(n int64) error { _, err := c.Counter("counter").Add(t.Context(), key, n); return err }
	for typ, tt := range map[string]struct {
		first, last func() error
		// more writes a record that will be superseded. It is called `times` times.
		more        func() error
		times       int
		begun, want string
	}{
		"cache":   {func() error { return put("first") }, func() error { return put("last") }, func() error { return put(large) }, 24, `"resync-end"`, `"value":"last"`},
		"counter": {func() error { return add(1) }, func() error { return add(41) }, func() error { return add(0) }, 24 * mib / record.MaxKey, `"sum":1}`, `"sum":42`},
	} {
		if _, err := c.Admin().CreateTopic(t.Context(), typ, client.TopicConfig{Type: typ}); err != nil {
			t.Fatal(err)
		}
		if err := tt.first(); err != nil {
			t.Fatal(err)
		}
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		var stderr bytes.Buffer
		gap, present := false, false
		stdout := writerFunc(func(p []byte) (int, error) {
			line := string(p)
			if strings.Contains(line, tt.begun) { // the watch is blocked in this write and falls behind
				supersede(t, c, typ, tt.more, tt.times)
				if err := tt.last(); err != nil {
					t.Error(err)
				}
				tt.begun = "nothing more"
			}
			gap = gap || strings.HasPrefix(line, `{"type":"gap","reason":"compaction"`)
			present = present || strings.Contains(line, tt.want)
			if gap && present {
				interrupt()
			}
			return len(p), nil
		})
		exit := cli.Main(ctx, []string{typ, "watch", typ, "--retained", "--key", string(key), "--json"}, nil, stdout, &stderr, []string{"QUIRE_ADDR=" + addr})
		if exit != 0 || !gap || !present {
			t.Errorf("%s: exit status %d, a gap: %v, the present value: %v, stderr %q", typ, exit, gap, present, &stderr)
		}
	}
}

const mib = 1 << 20

// supersede writes more records for one key than a watch receives at once, and waits until they are compacted
// away.
func supersede(t *testing.T, c *client.Client, topic string, more func() error, times int) {
	t.Helper()
	const writers = 8
	var writing sync.WaitGroup
	for range writers {
		writing.Go(func() {
			for range times / writers {
				if err := more(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	writing.Wait()
	if err := c.Admin().CompactTopic(t.Context(), topic); err != nil {
		t.Error(err)
	}
	look := time.NewTicker(10 * time.Millisecond)
	defer look.Stop()
	for range 3000 {
		if d, err := c.Admin().DescribeTopic(t.Context(), topic); err == nil && d.Bytes() < 2*mib {
			return
		}
		<-look.C
	}
	t.Error("topic was not compacted")
}
