package coordinator_test

import (
	"context"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/zstd"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/backups"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/cut"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// backupClient implements archive.Source with the requests of release dae24d8e, which takes no cut.
type backupClient struct {
	session *backups.Session
	// afterRequest is called after each request from that for the directory on, apart from those for data.
	afterRequest func()
	secondPass   bool
	// loseSegment makes the next request for data name a segment that the catalog lacks, as it would after a compaction.
	loseSegment bool
}

func (b *backupClient) requested() {
	if b.secondPass {
		b.afterRequest()
	}
}

func (b *backupClient) Catalog(ctx context.Context, topic string) (*catalog.State, []byte, error) {
	res, err := b.session.BackupCatalog(ctx, &quirev1.BackupCatalogRequest{Topic: topic, AllStateStores: true})
	if err != nil {
		return nil, nil, err
	}
	b.secondPass = b.secondPass || topic == statestore.Readers
	b.requested()
	unpacker, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	for i := 0; err == nil && i < len(res.Chunks); i++ {
		res.Chunks[i], err = unpacker.DecodeAll(res.Chunks[i], nil)
	}
	if err != nil {
		return nil, nil, err
	}
	unpacker.Close()
	state, err := archive.LoadState(res.Chunks)
	return state, res.Store, err
}

func (b *backupClient) Records(ctx context.Context, q archive.Span) (logreader.RawChunk, error) {
	if b.loseSegment && q.End > 0 {
		b.loseSegment, q.Segment = false, math.MaxUint32
	}
	res, err := b.session.BackupRecords(ctx, &quirev1.BackupRecordsRequest{
		Topic: q.Topic[:], Log: uint64(q.Range), File: uint64(q.Segment), From: uint64(q.From), End: uint64(q.End),
		FollowsRewrites: true,
	})
	if err != nil {
		return logreader.RawChunk{}, err
	}
	if q.From == math.MaxUint64 {
		b.requested()
	}
	return logreader.RawChunk{Gone: res.Gone, End: ident.Offset(res.End), Batches: res.Batches, Lost: res.Lost}, nil
}

// Cut presents what the second pass of that release copies: the topics of each response, in order, up to the ends that the broker names.
func (b *backupClient) Cut(ctx context.Context) (*cut.Cut, error) {
	c := &cut.Cut{Ends: map[ident.SegmentID]ident.Offset{}}
	var topics []*catalog.Topic
	for _, name := range []string{statestore.Readers, statestore.Schedule, statestore.Dead, ""} {
		state, _, err := b.Catalog(ctx, name)
		if err != nil {
			return nil, err
		}
		for t := range state.After(catalog.Name{}) {
			if err := b.readEnds(ctx, t, c.Ends); err != nil {
				return nil, err
			}
			topics = append(topics, t)
		}
		c.State = state
	}
	c.State, c.Moment, b.secondPass = c.State.Excerpt(topics), time.Now(), false
	return c, nil
}

// readEnds asks where the open segments of a topic end, and for their first records.
func (b *backupClient) readEnds(ctx context.Context, t *catalog.Topic, ends map[ident.SegmentID]ident.Offset) error {
	for _, r := range t.Ranges {
		if r.Open == nil {
			continue
		}
		q := archive.Span{Topic: t.ID, Range: r.ID, Segment: r.Open.ID, From: math.MaxUint64}
		res, err := b.Records(ctx, q)
		if q.From, q.End = r.Open.Base, res.End; err == nil && q.End > q.From {
			_, err = b.Records(ctx, q)
		}
		if err != nil {
			return err
		}
		ends[q.Segment] = q.End
	}
	return nil
}

func (*backupClient) Access(context.Context) (*acl.Export, error) { return nil, nil }

func (d *session) deadLetters() []*quirev1.DeadLetter {
	m := &quirev1.ListDeadLettersRequest{Topic: "t", Queue: "q", Limit: 1000}
	return ask[*quirev1.ListDeadLettersResponse](d, wire.TypeListDeadLettersRequest, m).Letters
}

// shuffler moves a queue's jobs between its stores, and finishes none. They are numbered from 0.
type shuffler struct {
	c            *cluster
	jobs, rounds int
}

// round adds dead letters and enough runs for a merge, turns a dead letter into a retry, and moves the queue.
func (s *shuffler) round() {
	c := s.c
	c.produceJobs(s.jobs, 2, 1, 0)
	c.each(2, func(jobs []*quirev1.QueueRecord) { c.settle(reject, jobs...) })
	s.jobs += 2
	for range 3 {
		c.produceJobs(s.jobs, 5, 1, time.Hour)
		c.readAll()
		s.jobs += 5
	}
	m := &quirev1.SettleDeadLettersRequest{Topic: "t", Queue: "q", Ids: []string{c.deadLetters()[0].Id}, Redrive: true}
	mustRetry[wire.Message](c, wire.TypeSettleDeadLettersRequest, m)
	c.failAll(1, time.Hour)
	s.rounds++
	c.mustMove(uint32(2 - s.rounds%2))
	c.readAll()
}

func TestBackupWithoutCutLosesNoJob(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		s := &shuffler{c: c}
		for range 3 {
			s.round()
		}
		before, repository, fs := s.jobs, archive.InDirectory(vfs.NewMem(), "b"), vfs.NewMem()
		from := &backupClient{session: c.node.Backups.NewSession(), afterRequest: s.round}
		_, err := repository.Create(t.Context(), from, archive.Config{})
		if err == nil {
			_, err = repository.Restore(t.Context(), archive.Target{FS: fs, Path: "d"})
		}
		if err != nil {
			t.Fatal(err)
		}

		d, copies := openWith(t, fs, 2*time.Hour, coordinator.Config{}), map[int]int{}
		for jobs := d.await(1000); len(jobs) > 0; jobs = d.await(1000) {
			for _, job := range jobs {
				copies[jobNumber(job)]++
			}
			d.settle(ack, jobs...)
		}
		for _, l := range d.deadLetters() {
			copies[jobNumber(l.Record)]++
		}
		for n := range max(before, len(copies)) {
			if copies[n] != 1 {
				t.Fatalf("the restored queue has job %d %d times: %v", n, copies[n], d.describe())
			}
		}
	})
}

func TestReleasedBackupFailsUnlessStoresAreOfOneMoment(t *testing.T) {
	for name, disturb := range map[string]func(*cluster, *backupClient){
		"new connection":  func(c *cluster, b *backupClient) { b.session = c.node.Backups.NewSession() },
		"segment is gone": func(_ *cluster, b *backupClient) { b.loseSegment = true },
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				(&shuffler{c: c}).round()
				from, repository := &backupClient{session: c.node.Backups.NewSession()}, archive.InDirectory(vfs.NewMem(), "b")
				from.afterRequest = func() {
					from.afterRequest = func() {}
					disturb(c, from)
				}
				_, err := repository.Create(t.Context(), from, archive.Config{})
				if status.CodeOf(err) != status.NotSupported || !strings.Contains(err.Error(), "upgrade") {
					t.Fatalf("got %v, want a request to upgrade the command", err)
				}
				if _, err := repository.Create(t.Context(), from, archive.Config{}); err != nil {
					t.Errorf("the next backup: %v", err)
				}
			})
		})
	}
}

// A client that copies the directory again ignores the other stores in the response.
func TestReleasedBackupFailsIfItSkipsStores(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		(&shuffler{c: c}).round()
		from := &backupClient{session: c.node.Backups.NewSession(), afterRequest: func() {}}
		if _, _, err := from.Catalog(t.Context(), statestore.Readers); err != nil {
			t.Fatal(err)
		}
		if _, _, err := from.Catalog(t.Context(), statestore.Dead); status.CodeOf(err) != status.NotSupported {
			t.Errorf("got %v, want not_supported", err)
		}
	})
}
