//go:build ci

package compat

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/server/embedded"
	"github.com/quirelog/quire/record"
)

// Data written by released builds is intact, and the cursors that they issued still work. Each directory comes
// from a broker that was killed after tools/released.sh had written to it.
func TestDirectoriesOfReleasedBuildsOpenWhole(t *testing.T) {
	archives, err := filepath.Glob("testdata/*/*.tar.gz")
	if err != nil || len(archives) == 0 {
		t.Fatal("there is no directory of a released build:", err)
	}
	for _, archive := range archives {
		t.Run(strings.TrimSuffix(filepath.Base(archive), ".tar.gz"), func(t *testing.T) {
			dir := t.TempDir()
			cfg := node.Config{Dir: filepath.Join(dir, "data"), Clock: unpack(t, archive, dir)}
			visit(t, cfg, func(ctx context.Context, c *client.Client) { checkFixture(ctx, t, c, dir) })
			visit(t, cfg, func(ctx context.Context, c *client.Client) {
				if err := c.Admin().GrowVnodes(ctx, 4); err != nil {
					t.Error(err)
				}
				if n := orders(ctx, t, c, client.FromStart()); n != 81 {
					t.Errorf("after another start there are %d orders, want 81", n)
				}
			})
			if cfg.Bucket = loadBucket(t, dir); cfg.Bucket != nil {
				checkTiered(t, cfg)
			}
		})
	}
}

// checkFixture checks the data that every build writes, with the cursors and the version that are saved in dir.
func checkFixture(ctx context.Context, t *testing.T, c *client.Client, dir string) {
	t.Helper()
	kept, err := os.ReadFile(filepath.Join(dir, "kept"))
	if err != nil {
		t.Fatal(err)
	}
	cursor, version, _ := strings.Cut(strings.TrimSpace(string(kept)), "\n")
	checkReleased(ctx, t, c, cursor, version)
	if behind, err := os.ReadFile(filepath.Join(dir, "trimmed")); err == nil { // only builds that can trim
		checkTrimmedAndPaused(ctx, t, c, strings.TrimSpace(string(behind)))
	}
	if _, err := os.Stat(filepath.Join(dir, "readings")); err == nil { // only builds with queues on caches
		checkReadings(ctx, t, c)
	}
}

// checkReadings checks a cache with the settings of catalog format 10, its queue with one redriven and one unread job, and
// a key that was put into a log and deleted.
func checkReadings(ctx context.Context, t *testing.T, c *client.Client) {
	t.Helper()
	if d, err := c.Admin().DescribeTopic(ctx, "pages"); err != nil || d.Settings["when-full"] != "evict" || d.Settings["compact-after"] != "1h" {
		t.Errorf("the cache is described as %+v, %v", d, err)
	}
	for redriven := map[string]bool{"first": true, "second": false}; len(redriven) > 0; {
		jobs, err := c.Queue("pages", "indexer").Claim(ctx, 1, client.ClaimMaxWait(10*time.Second))
		if err != nil || len(jobs) != 1 {
			t.Fatalf("the jobs %v are missing: %v", redriven, err)
		}
		if want, ok := redriven[string(jobs[0].Value)]; !ok || jobs[0].Redriven != want {
			t.Fatalf("unexpected job %+v", jobs[0])
		}
		delete(redriven, string(jobs[0].Value))
	}
	if _, found, err := c.Cache("accounts").Get(ctx, []byte("bob")); found || err != nil {
		t.Errorf("a deleted key of a log is found: %t, %v", found, err)
	}
}

// visit opens a broker for the duration of the callback.
func visit(t *testing.T, cfg node.Config, look func(context.Context, *client.Client)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	broker, err := embedded.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return broker.Dial(ctx) }
	c, err := client.Dial(ctx, embedded.Addr, client.WithDialer(dial))
	if err != nil {
		t.Fatal(err)
	}
	look(ctx, c)
	if err := errors.Join(c.Close(), broker.Close()); err != nil {
		t.Error(err)
	}
}

// orders reads the topic and returns the number of records. Each key's order numbers increase in steps of five.
func orders(ctx context.Context, t *testing.T, c *client.Client, from client.From) (n int) {
	t.Helper()
	reading, err := c.Read(ctx, "orders", from)
	if err != nil {
		t.Fatal(err)
	}
	last := map[string]int{}
	for rec, err := range reading.All() {
		if err != nil {
			t.Fatal(err)
		}
		number, err := strconv.Atoi(string(rec.Value))
		if before, some := last[string(rec.Key)]; err != nil || some && number != before+5 {
			t.Errorf("order %q of %s comes after %d", rec.Value, rec.Key, before)
		}
		last[string(rec.Key)] = number
		n++
	}
	return n
}

func checkReleased(ctx context.Context, t *testing.T, c *client.Client, cursor, version string) {
	t.Helper()
	check := func(what string, got, want any, err error) {
		t.Helper()
		if err != nil || got != want {
			t.Errorf("%s: %v, want %v, %v", what, got, want, err)
		}
	}
	check("orders", orders(ctx, t, c, client.FromStart()), 80, nil)
	check("orders from the cursor on", orders(ctx, t, c, client.FromCursor(cursor)), 70, nil)
	group, err := c.Group("orders", "billing").Describe(ctx)
	check("orders that the group has not read", group.Lag.Records, uint64(50), err)

	_, err = c.AppendIf(ctx, "accounts", []record.Record{{Key: []byte("ada"), Value: []byte("closed")}}, client.IfVersion(version))
	check("an append after a known version", 0, 0, err)

	sessions := c.Cache("sessions")
	ada, found, err := sessions.Get(ctx, []byte("ada"))
	check("a value", string(ada.Value), "here", err)
	check("its expiry", found && ada.Expires.IsZero(), true, nil)
	_, found, err = sessions.Get(ctx, []byte("bob"))
	check("a value that was deleted", found, false, err)
	eve, found, err := sessions.Get(ctx, []byte("eve"))
	check("a value that expires", string(eve.Value), "here", err)
	check("its expiry", found && !eve.Expires.IsZero(), true, nil)
	sum, err := c.Counter("visits").Add(ctx, []byte("/home"), 1)
	check("a sum", sum, int64(7), err)

	mails := c.Queue("mails", "sender")
	jobs, err := mails.Claim(ctx, 10)
	check("mails that are neither sent nor rejected", len(jobs), 2, err)
	dead := 0
	for letter, err := range mails.DeadLetters(ctx) {
		check("a dead letter", string(letter.Value), "mail 2", err)
		dead++
	}
	check("dead letters", dead, 1, nil)

	_, err = c.Produce(ctx, "orders", record.Record{Key: []byte("k0"), Value: []byte("85")})
	check("another order", 0, 0, err)
}

// checkTrimmedAndPaused checks a topic whose first three records were trimmed, and its queue, which was purged and
// paused before the sixth record was written.
func checkTrimmedAndPaused(ctx context.Context, t *testing.T, c *client.Client, behind string) {
	t.Helper()
	res, err := c.Fetch(ctx, "events", client.FromCursor(behind))
	if want := (client.Gap{Reason: "trim", Records: 3, Known: true}); err != nil || res.Gap == nil || *res.Gap != want ||
		len(res.Records) != 3 || string(res.Records[0].Value) != "4" {
		t.Errorf("the trimmed topic returned %+v, %v", res, err)
	}
	queue := c.Queue("events", "archiver")
	if d, err := queue.Describe(ctx); err != nil || !d.Paused {
		t.Errorf("the paused queue is described as %+v, %v", d, err)
	}
	if err := queue.Resume(ctx); err != nil {
		t.Fatal(err)
	}
	if jobs, err := queue.Claim(ctx, 10); err != nil || len(jobs) != 1 || string(jobs[0].Value) != "6" {
		t.Errorf("the purged queue delivered %+v, %v; want only record 6", jobs, err)
	}
}

// unpack extracts an archive into a directory, turning blocks of zeros into holes. It returns a clock that starts one
// minute after the archive was written, so that TTLs, delays and duplicate windows do not depend on the date of the test.
func unpack(t *testing.T, archive, dir string) (clock func() time.Time) {
	t.Helper()
	packed, err := os.ReadFile(archive)
	if err != nil {
		t.Fatal(err)
	}
	plain, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		t.Fatal(err)
	}
	files := tar.NewReader(plain)
	var written time.Time
	for {
		h, err := files.Next()
		if err == io.EOF {
			started := time.Now()
			return func() time.Time { return written.Add(time.Minute + time.Since(started)) }
		}
		if err != nil {
			t.Fatal(err)
		}
		if h.ModTime.After(written) {
			written = h.ModTime
		}
		path := filepath.Join(dir, h.Name)
		if h.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o700)
		} else {
			err = unpackFile(path, files, h.Size)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func unpackFile(path string, from io.Reader, size int64) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	defer f.Close()
	block, zeros := make([]byte, 64<<10), make([]byte, 64<<10)
	for at := int64(0); at < size; {
		n, err := io.ReadFull(from, block[:min(size-at, int64(len(block)))])
		if err == nil && !bytes.Equal(block[:n], zeros[:n]) {
			_, err = f.WriteAt(block[:n], at)
		}
		if err != nil {
			return err
		}
		at += int64(n)
	}
	return f.Truncate(size)
}
