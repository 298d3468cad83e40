//go:build ci

package backup_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/cli/backup"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func (c *cluster) backUp() *backup.Dir {
	c.t.Helper()
	dir := backup.NewDir(newDisk(), "/b")
	create(c.t, dir, c, archive.Config{})
	return dir
}

func startRestored(t *testing.T, dir *backup.Dir) *cluster {
	t.Helper()
	disk := newDisk()
	_, err := dir.Restore(t.Context(), archive.Target{FS: disk, Path: "/data"})
	must(t, err)
	return openInMemory(t, disk, nil)
}

// write appends n small records, and returns the cursor at the end of the topic.
func (c *cluster) write(n int) (cursor string) {
	c.t.Helper()
	for range n {
		_, err := c.Produce(c.t.Context(), "orders", record.Record{Key: []byte("k")})
		must(c.t, err)
	}
	got, err := c.Fetch(c.t.Context(), "orders", client.FromEnd())
	must(c.t, err)
	return got.Cursor
}

func (c *cluster) wantGapOrError(cursor string) {
	c.t.Helper()
	got, err := c.Fetch(c.t.Context(), "orders", client.FromCursor(cursor))
	if status.CodeOf(err) != status.CursorInvalid && (err != nil || got.Gap == nil) {
		c.t.Errorf("a foreign cursor returned %d records without a gap: %v", len(got.Records), err)
	}
}

// The clock stands still, so all restores happen at the same moment.
func TestCursorOfAnotherRestoreSkipsNothingSilently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := newInMemory(t, nil)
		kept := source.write(1)
		older := source.backUp()
		source.write(6)
		newer := source.backUp()

		var cursors []string
		for _, n := range []int{3, 6} {
			cursors = append(cursors, startRestored(t, older).write(n))
		}
		// One of these has its own records at the cursors' offsets, and the other has those of the source.
		for _, c := range []*cluster{startRestored(t, older), startRestored(t, newer)} {
			for range 3 { // until the epochs have passed those of the cursors
				c.write(8)
				for _, cursor := range cursors {
					c.wantGapOrError(cursor)
				}
				if got, err := c.Fetch(t.Context(), "orders", client.FromCursor(kept)); err != nil || got.Gap != nil {
					t.Errorf("a cursor from before the backup: gap %+v, %v", got.Gap, err)
				}
				c = startRestored(t, c.backUp())
			}
		}
	})
}

func TestCursorsSurviveRestoresOfIdleTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newInMemory(t, nil)
		c.write(2)
		var cursors []string
		for range 3 {
			got, err := c.Fetch(t.Context(), "orders", client.FromStart())
			must(t, err)
			cursors = append(cursors, got.Cursor, c.write(0))
			c = startRestored(t, c.backUp())
		}
		c.write(1)
		for i, cursor := range cursors {
			if got, err := c.Fetch(t.Context(), "orders", client.FromCursor(cursor)); err != nil || got.Gap != nil || len(got.Records) != 1 {
				t.Errorf("cursor %d: %d records, gap %+v, %v", i, len(got.Records), got.Gap, err)
			}
		}
	})
}

func TestCursorInRangeFromAfterBackupResumesAtRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := newInMemory(t, nil)
		dir := source.backUp()
		must(t, source.Admin().SplitTopic(t.Context(), "orders", nil))
		cursor := source.write(1)
		c := startRestored(t, dir)
		c.write(1)
		must(t, c.Admin().SplitTopic(t.Context(), "orders", nil))
		if got, err := c.Fetch(t.Context(), "orders", client.FromCursor(cursor)); err != nil || got.Gap == nil || len(got.Records) != 1 {
			t.Errorf("got %+v, %v, want a gap and the new record", got, err)
		}
	})
}

func TestRestoresDoNotReissueKeyVersions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		issued := map[string]bool{}
		put := func(c *cluster, topic string) {
			if _, err := c.Admin().CreateTopic(t.Context(), topic, client.TopicConfig{Type: "cache"}); status.CodeOf(err) != status.TopicExists {
				must(t, err)
			}
			for range 5 {
				version, err := c.Cache(topic).Put(t.Context(), []byte("k"), []byte("v"))
				if must(t, err); issued[topic+version] {
					t.Fatalf("version %s of topic %s was issued twice", version, topic)
				}
				issued[topic+version] = true
			}
		}
		source := openInMemory(t, newDisk(), nil)
		put(source, "old")
		dir := source.backUp()
		for _, c := range []*cluster{source, startRestored(t, dir), startRestored(t, dir)} {
			put(c, "old")
			put(c, "new")
		}
		for range 2 {
			c := openInMemory(t, newDisk(), nil)
			_, err := dir.RestoreTopics(t.Context(), backup.TopicTarget{Client: c.Client, Scratch: t.TempDir()})
			must(t, err)
			put(c, "old")
		}
	})
}

func TestRestoreFencesGroupMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := newInMemory(t, nil)
		member, err := source.Group("orders", "g").Join(t.Context())
		must(t, err)
		defer member.Close()
		c := startRestored(t, source.backUp())
		newcomer, err := c.Group("orders", "g").Join(t.Context())
		must(t, err)
		defer newcomer.Close()
		if group, err := c.Group("orders", "g").Describe(t.Context()); err != nil || len(group.Members) != 1 {
			t.Errorf("members %+v, %v; want only the new one", group.Members, err)
		}
	})
}

func TestJobHandlesFromAfterBackupMatchNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		// claim appends a job and claims it, so both clusters lease different jobs at the same offset.
		claim := func(c *cluster) (*client.Queue, client.Job) {
			virtual.Sleep(time.Second)
			c.write(1)
			q := c.Queue("orders", "q")
			jobs, err := q.Claim(t.Context(), 1, client.ClaimMaxWait(time.Second))
			must(t, err)
			return q, jobs[0]
		}
		reject := func(q *client.Queue, job client.Job) (id string) {
			must(t, q.Reject(t.Context(), job.Receipt))
			for letter, err := range q.DeadLetters(t.Context()) {
				must(t, err)
				id = letter.ID
			}
			return id
		}
		source := newInMemory(t, nil)
		_, err := source.Queue("orders", "q").Alter(t.Context(), map[string]string{"max-attempts": "9"})
		must(t, err)
		dir := source.backUp()
		_, plainJob := claim(source)
		foreign := []string{reject(source.Queue("orders", "q"), plainJob)}
		first, firstJob := claim(startRestored(t, dir))
		foreign = append(foreign, reject(first, firstJob))

		q, job := claim(startRestored(t, dir))
		if err := q.Ack(t.Context(), firstJob.Receipt); err == nil {
			t.Error("a receipt of another restore acknowledged a job")
		}
		own := reject(q, job)
		for _, id := range foreign {
			if err := q.Discard(t.Context(), id); err == nil {
				t.Errorf("the foreign ID %s discarded dead letter %s", id, own)
			}
		}
		must(t, q.Discard(t.Context(), own))
	})
}

func TestRestoreWithoutBucketDefersLocalLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, _ := newTiered(t)
		disk := newDisk()
		done, err := source.backUp().Restore(t.Context(), archive.Target{FS: disk, Path: "/data"})
		if want := (archive.Setting{Topic: "orders", Name: "local-bytes", Value: "1"}); err != nil || len(done.Later) != 1 || done.Later[0] != want {
			t.Fatalf("deferred settings %+v, %v; want %+v", done.Later, err, want)
		}
		_, err = openInMemory(t, disk, nil).Admin().AlterTopic(t.Context(), "orders", map[string]string{"retention-age": "9d"})
		must(t, err)
	})
}

// In a partial backup, a group and a queue can be ahead of their topic. New records get the offsets of the missing ones.
func TestReadersAheadOfStaleTopicGetNewRecords(t *testing.T) {
	t.Run("same range", func(t *testing.T) { testReadersAheadOfStaleTopic(t, false) })
	t.Run("split since its copy", func(t *testing.T) { testReadersAheadOfStaleTopic(t, true) })
}

func testReadersAheadOfStaleTopic(t *testing.T, split bool) {
	synctest.Test(t, func(t *testing.T) {
		// consume processes n records in the group, and leaves n jobs of the queue open.
		consume := func(c *cluster, n int) {
			member, err := c.Group("orders", "g").Join(t.Context())
			must(t, err)
			for got := 0; got < n; {
				records, err := member.Poll(t.Context())
				must(t, err)
				got += len(records)
			}
			must(t, member.Commit(t.Context()))
			must(t, member.Close())
			jobs, err := c.Queue("orders", "q").Claim(t.Context(), 100, client.ClaimMaxWait(time.Second))
			if err != nil || len(jobs) != n {
				t.Fatalf("claimed %d jobs, want %d: %v", len(jobs), n, err)
			}
			must(t, c.Queue("orders", "q").Ack(t.Context(), jobs[0].Receipt))
		}
		source := newInMemory(t, nil)
		source.write(1)
		dir := source.backUp()
		virtual.Sleep(time.Minute)
		source.write(3)
		if split {
			must(t, source.Admin().SplitTopic(t.Context(), "orders", nil))
		}
		source.write(2)
		consume(source, 6)
		orders, err := source.Admin().DescribeTopic(t.Context(), "orders")
		must(t, err)
		done, err := dir.Create(t.Context(), &changing{Admin: source.Admin(), fail: status.New(status.Unavailable, "down"), topic: orders.ID}, archive.Config{})
		if must(t, err); !done.Partial() {
			t.Fatal("the backup is complete")
		}

		c := startRestored(t, dir)
		c.write(2)
		consume(c, 2)
		c.write(1)
		if group, err := c.Group("orders", "g").Describe(t.Context()); err != nil || group.Lag.Records != 1 {
			t.Errorf("the group lags by %d records, want 1: %v", group.Lag.Records, err)
		}
	})
}
