//go:build ci

package node_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// primarySite is a cluster that writes recovery manifests. Its last node leads the topic t, and its first serves the operator.
type primarySite struct {
	*testCluster
	t      *testing.T
	bucket *lateBucket
}

// lateBucket can fail the Put of a manifest, and complete it later.
type lateBucket struct {
	*faultbucket.Bucket
	delays atomic.Bool
	late   chan func() error
}

func (b *lateBucket) Put(ctx context.Context, key string, body io.Reader) error {
	if !b.delays.Load() || !strings.HasPrefix(key, "recovery/") {
		return b.Bucket.Put(ctx, key, body)
	}
	data, _ := io.ReadAll(body)
	b.late <- func() error { return b.Bucket.Put(ctx, key, bytes.NewReader(data)) }
	return &objstore.Error{Op: objstore.OpPut, Kind: objstore.ErrUnavailable}
}

func inPrimarySite(t *testing.T, nodes int, settings map[string]string, f func(*testing.T, *primarySite)) {
	synctest.Test(t, func(t *testing.T) {
		s := &primarySite{t: t, bucket: &lateBucket{Bucket: faultbucket.New(), late: make(chan func() error, 100)}}
		s.testCluster = &testCluster{t: t, pipes: pipenet.New(), configure: func(c *node.Config) { c.Bucket = s.bucket }}
		s.grow(nodes)
		for _, m := range s.nodes {
			defer runManifests(t, m.Manifests, manifestInterval)()
		}
		create(t, s.nodes[nodes-1].Broker, "t", settings)
		produceAll(t, s.nodes[nodes-1].Broker, "t", []string{"a"})
		virtual.Sleep(4 * manifestInterval)
		f(t, s)
	})
}

func (s *primarySite) must(err error) {
	if s.t.Helper(); err != nil {
		s.t.Fatal(err)
	}
}

func (s *primarySite) owner() ident.Incarnation { return s.nodes[0].BucketRecord().Owner }

func (s *primarySite) set(on, force bool) error {
	_, err := s.nodes[0].Switch.ReadOnly(s.t.Context(), &quirev1.ReadOnlyRequest{ReadOnly: &on, Force: force})
	return err
}

func (s *primarySite) state() *quirev1.ReadOnlyResponse {
	res, err := s.nodes[0].Switch.ReadOnly(s.t.Context(), &quirev1.ReadOnlyRequest{})
	s.must(err)
	return res
}

func (s *primarySite) newest() archive.Summary {
	a, _, err := archive.RecoveryOf(s.bucket, s.owner()).Load(s.t.Context(), "")
	s.must(err)
	return a
}

// stopWrites makes the cluster read-only, and waits for the final manifest.
func (s *primarySite) stopWrites() {
	s.t.Helper()
	s.must(s.set(true, false))
	eventually(s.t, "the final manifest is stored", func() bool { return s.state().Final })
	if a := s.newest(); !a.Final || a.Name != s.state().FinalManifest {
		s.t.Fatalf("the newest manifest is %s with Final=%t, but the state is %v", a.Name, a.Final, s.state())
	}
}

// recovered returns the records of the newest manifest, and checks that a cluster that is restored from it is writable.
func (s *primarySite) recovered() []string {
	b := recoverBroker(s.t, s.bucket, s.owner(), true)
	got, _ := readAll(s.t, b, "t", logreader.Start{}, 0)
	s.must(produce(b, "t", "new"))
	return got
}

func (s *primarySite) mark() {
	s.must(archive.WritePromotion(s.t.Context(), s.bucket, s.owner(), archive.Promotion{By: ident.Incarnation{1}}))
}

func (s *primarySite) expectRejected(err error) {
	if s.t.Helper(); !catalog.IsReadOnly(err) {
		s.t.Errorf("got %v, want the rejection of a read-only cluster", err)
	}
}

func TestFinalManifestHasExactlyAcknowledgedWrites(t *testing.T) {
	for _, ack := range []map[string]string{nil, {"ack": "primary"}} {
		inPrimarySite(t, 3, ack, func(t *testing.T, s *primarySite) {
			var writers sync.WaitGroup
			acked := make([][]string, 3)
			for i, m := range s.nodes {
				writers.Go(func() {
					for n := range 1000 {
						if err := produce(m.Broker, "t", fmt.Sprint(i, n)); err != nil {
							s.expectRejected(err)
							return
						}
						acked[i] = append(acked[i], fmt.Sprint(i, n))
						<-time.After(10 * time.Millisecond)
					}
				})
			}
			virtual.Sleep(100 * time.Millisecond)
			s.stopWrites()
			writers.Wait()
			same(t, slices.Sorted(slices.Values(s.recovered())), slices.Sorted(slices.Values(append(slices.Concat(acked...), "a"))))
			s.must(s.set(false, false))
			if s.must(produce(s.nodes[0].Broker, "t", "b")); s.newest().Final {
				t.Error("the newest manifest of a writable cluster is final")
			}
		})
	}
}

func TestPendingAppendDelaysFinalCut(t *testing.T) {
	inPrimarySite(t, 5, map[string]string{"replicas": "2"}, func(t *testing.T, s *primarySite) {
		// Only the follower's disk stalls, so the leader learns of the flag while its append is pending.
		replicas, resume, operator := topicT(t, s.nodes[4].Broker).Info().Ranges[0].Open.Replicas, func() {}, s.nodes[4]
		for _, n := range operator.Topics.Nodes() {
			if i := int(n.Name[1] - '0'); i != 4 && slices.Contains(replicas, n.Store) {
				resume = s.nodes[i].fs.HoldSyncs()
			}
		}
		outcome := make(chan error, 1)
		go func() { outcome <- produce(operator.Broker, "t", "pending") }()
		synctest.Wait()
		site, err := operator.Topics.PutSite(t.Context(), catalog.Site{}.Stopped(1))
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		confirmed := operator.Topics.ConfirmStopped(ctx, site.Mode) == nil
		if synctest.Wait(); confirmed && len(outcome) == 0 {
			t.Error("the leader confirmed that it had stopped while an append was pending")
		}
		resume()
		s.must(err)
		s.stopWrites()
		if err := <-outcome; err == nil {
			same(t, s.recovered(), []string{"a", "pending"})
		}
	})
}

func TestLeaderThatMissedFlagAcknowledgesNothing(t *testing.T) {
	inPrimarySite(t, 3, nil, func(t *testing.T, s *primarySite) {
		s.must(s.nodes[0].Vnodes.GrowVnodes(t.Context(), 4))
		virtual.Sleep(3 * time.Second)
		stale := s.nodes[2]
		s.partition(stale)
		s.stopWrites()
		if produce(stale.Broker, "t", "cut off") == nil {
			t.Error("the old leader acknowledged a write")
		}
		s.must(stale.Close())
		s.partition(&member{})
		s.begin(2)
		if produce(stale.Broker, "t", "restarted") == nil {
			t.Error("a node with a stale catalog acknowledged a write")
		}
		s.joined(2)
		for i := range 12 {
			m := s.nodes[i%3]
			_, err := m.Topics.Admin().CreateTopic(t.Context(), fmt.Sprint("new", i), catalog.Log, nil)
			s.expectRejected(err)
			s.expectRejected(produce(m.Broker, "t", "late"))
		}
		_, token, _ := stale.Access.AccessEntries()
		s.expectRejected(stale.Access.PutAccess(t.Context(), catalog.Access{Name: "ann", Value: []byte{1}}, token))
		s.must(stale.Access.RecordBackup(t.Context()))
		got, _ := readAll(t, stale.Broker, "t", logreader.Start{}, 0)
		same(t, got, []string{"a"})
		same(t, s.recovered(), got)
	})
}

func TestEarlyAcknowledgementsNeedEveryNodeForFinalCut(t *testing.T) {
	inPrimarySite(t, 3, map[string]string{"ack": "primary"}, func(t *testing.T, s *primarySite) {
		s.partition(s.nodes[2])
		s.must(s.set(true, false))
		virtual.Sleep(15 * time.Second)
		if state := s.state(); state.Final || s.newest().Final || !strings.Contains(state.WaitingFor, "node n2") {
			t.Errorf("got %v, want a wait for n2", state)
		}
		s.partition(&member{})
		s.stopWrites()
	})
}

func TestIdlePrimaryPulsesAndStopsAtMarker(t *testing.T) {
	inPrimarySite(t, 1, nil, func(t *testing.T, s *primarySite) {
		b := s.nodes[0].Broker
		expectPulse := func() {
			virtual.Sleep(5 * manifestInterval)
			if p, _, err := archive.ReadPulse(t.Context(), s.bucket, s.owner()); p.Manifest != s.newest().Name || time.Since(p.RecoveryPoint) > manifestInterval {
				t.Errorf("got the pulse %+v and %v, want a fresh one for %s", p, err, s.newest().Name)
			}
		}
		expectPulse()
		s.mark()
		expectPulse()
		s.expectRejected(produce(b, "t", "b"))
		s.expectRejected(b.CheckActive())
		if health, _ := b.Health.ClusterStatus(t.Context()); health.Problems()[0].Kind != "standby_promoted" {
			t.Errorf("problems: %v", health.Problems())
		}
		if err := s.set(false, false); status.CodeOf(err) != status.ConditionFailed {
			t.Errorf("clearing the flag: %v", err)
		}
		s.must(s.set(false, true))
		expectPulse()
		s.must(produce(b, "t", "b"))
	})
}

func TestClearingAndPromotionExcludeEachOther(t *testing.T) {
	wins := map[bool]int{}
	// The standby acts before the nth request of the primary to the bucket.
	for n := int64(1); wins[false] < 3; n++ {
		inPrimarySite(t, 1, nil, func(t *testing.T, s *primarySite) {
			s.stopWrites()
			var calls atomic.Int64
			outcome := make(chan bool, 1)
			s.bucket.Inject(func(objstore.Op, string) faultbucket.Fault {
				if calls.Add(1) == n {
					s.mark()
					outcome <- s.newest().Final
				}
				return faultbucket.Fault{}
			})
			err, promoted := s.set(false, false), <-outcome
			if wins[promoted]++; promoted && (err == nil || produce(s.nodes[0].Broker, "t", "b") == nil) {
				t.Errorf("both succeeded with a promotion before request %d", n)
			}
		})
	}
	if wins[true] < 2 {
		t.Errorf("only %d promotions succeeded", wins[true])
	}
}

func TestLateFinalManifestStaysSuperseded(t *testing.T) {
	inPrimarySite(t, 1, nil, func(t *testing.T, s *primarySite) {
		// Names run ahead of the clock, as after a writer whose clock was fast.
		s.must(s.bucket.Put(t.Context(), "recovery/"+s.owner().String()+"/2100-01-01T000000Z.manifest", strings.NewReader("")))
		s.bucket.delays.Store(true)
		s.must(s.set(true, false))
		arrive := <-s.bucket.late
		s.bucket.delays.Store(false)
		s.must(s.set(false, false))
		if s.must(arrive()); s.state().ReadOnly || s.newest().Final {
			t.Errorf("the state is %v, and the newest manifest has Final=%t", s.state(), s.newest().Final)
		}
	})
}

func TestOnlyForceResumesWritesWithoutBucket(t *testing.T) {
	inPrimarySite(t, 1, nil, func(t *testing.T, s *primarySite) {
		s.stopWrites()
		s.bucket.Fail(objstore.ErrUnavailable)
		if s.set(false, false) == nil {
			t.Error("the flag was cleared without a look at the marker")
		}
		s.must(s.set(false, true))
		s.bucket.Inject(nil)
		eventually(t, "the final manifest is superseded", func() bool { return !s.newest().Final })
	})
}

func TestRetentionPausesWhileReadOnly(t *testing.T) {
	inPrimarySite(t, 1, map[string]string{"retention-age": "1m"}, func(t *testing.T, s *primarySite) {
		read := func() []string {
			got, _ := readAll(t, s.nodes[0].Broker, "t", logreader.Start{}, 0)
			return got
		}
		s.stopWrites()
		manifests := s.bucket.Keys("recovery/")
		virtual.Sleep(2 * time.Minute)
		same(t, read(), []string{"a"})
		same(t, s.bucket.Keys("recovery/"), manifests)
		s.must(s.set(false, false))
		eventually(t, "the record expires", func() bool { return len(read()) == 0 })
	})
}

func TestObjectsStayWhileReadOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, nil)
		b.write(3)
		virtual.Sleep(tierSettle)
		objects := b.storedKeys()
		if err := b.Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		for _, on := range []bool{true, false} {
			if _, err := b.Switch.ReadOnly(t.Context(), &quirev1.ReadOnlyRequest{ReadOnly: &on}); err != nil {
				t.Fatal(err)
			}
			virtual.Sleep(tierGrace + 2*tierSettle)
			if left := b.storedKeys(); slices.Equal(left, objects) != on {
				t.Errorf("with read-only=%t, %d of %d objects are left", on, len(left), len(objects))
			}
		}
	})
}

func TestReadOnlyNeedsUpgradedNodes(t *testing.T) {
	inPrimarySite(t, 1, nil, func(t *testing.T, s *primarySite) {
		s.nodes = append(s.nodes, &member{fs: faultfs.New(faultfs.Config{}), level: feature.Floor})
		s.start(1)
		virtual.Sleep(manifestInterval)
		s.bucket.Remove(s.owner().String() + "/pulse")
		virtual.Sleep(5 * manifestInterval)
		_, pulsed, _ := archive.ReadPulse(t.Context(), s.bucket, s.owner())
		if err := s.set(true, false); status.CodeOf(err) != status.NotSupported || pulsed {
			t.Errorf("got %v and pulsed=%t, want not_supported and no pulse", err, pulsed)
		}
	})
}

func TestPromotedClusterWaitsForNodesAndRestoresSettings(t *testing.T) {
	inPrimarySite(t, 3, nil, func(t *testing.T, s *primarySite) {
		create(t, s.nodes[0].Broker, "wide", map[string]string{"replicas": "3"})
		state, _, err := s.nodes[0].Manifests.Catalog(t.Context(), "wide")
		s.must(err)
		first := &member{fs: faultfs.New(faultfs.Config{})}
		store, err := storage.Open(first.fs, "d", storage.Config{JournalFileBytes: 256 << 10, BallastReserve: -1, MinFreeBytes: -1})
		s.must(err)
		state.DeferSettings()
		state = state.Moved(catalog.Owner{Store: store.Identity(), Process: ident.NewIncarnation()})
		state.AwaitNodes()
		s.must(controlplane.Bootstrap(store, time.Now, state))
		s.must(store.Close())
		c := &testCluster{t: t, pipes: pipenet.New(), nodes: []*member{first}, configure: func(c *node.Config) {
			c.Cluster.Join = []string{s.nodes[0].peer, s.nodes[1].peer, s.nodes[2].peer}
		}}
		expect := func(ready bool, replicas uint8) {
			virtual.Sleep(2 * time.Second)
			topic, err := first.Topics.Lookup("wide")
			s.must(err)
			if err, got := first.CheckActive(), topic.Info().Settings.Replicas; (err == nil) != ready || got != replicas {
				t.Errorf("with %d nodes: got %v and replicas=%d, want ready=%t and %d", len(c.nodes), err, got, ready, replicas)
			}
		}
		c.start(0)
		expect(false, 0)
		c.grow(1)
		expect(true, 3)
		s.must(produce(first.Broker, "wide", "a"))
	})
}
