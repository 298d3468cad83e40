//go:build ci

package node_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/standby"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func followOnce(t *testing.T, fs *faultfs.FS, bucket objstore.Bucket) error {
	f, err := standby.Follow(t.Context(), standby.Config{FS: fs, Dir: "d", Source: standby.Source{Bucket: bucket}})
	if err != nil {
		return err
	}
	defer f.Close()
	return f.Round(t.Context())
}

// promoted returns the disk of a new standby after its promotion.
func (s *primarySite) promoted(o standby.PromoteOptions) *faultfs.FS {
	fs := faultfs.New(faultfs.Config{})
	s.must(followOnce(s.t, fs, s.bucket))
	_, err := standby.Promote(s.t.Context(), standby.Config{FS: fs, Dir: "d", Source: standby.Source{Bucket: s.bucket}}, o)
	s.must(err)
	return fs
}

// inStoppedSite runs f with a cluster that has the topic t, and whose standby was promoted after all nodes had stopped. No node writes manifests.
func inStoppedSite(t *testing.T, nodes int, f func(*testing.T, *primarySite)) {
	synctest.Test(t, func(t *testing.T) {
		s := &primarySite{t: t, bucket: &lateBucket{Bucket: faultbucket.New()}}
		s.testCluster = &testCluster{t: t, pipes: pipenet.New(), configure: func(c *node.Config) { c.Bucket = s.bucket }}
		s.grow(nodes)
		create(t, s.nodes[0].Broker, "t", nil)
		virtual.Sleep(4 * time.Second)
		for _, m := range s.nodes {
			image := m.fs.Crash(faultfs.CrashOptions{})
			s.must(m.Close())
			m.fs = image
		}
		s.mark()
		f(t, s)
	})
}

func TestRestartedPrimaryAcceptsNoWriteAfterPromotion(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		inStoppedSite(t, nodes, func(t *testing.T, s *primarySite) {
			s.bucket.Inject(func(objstore.Op, string) faultbucket.Fault { return faultbucket.Fault{Delay: time.Second} })
			for i, m := range s.nodes {
				s.begin(i)
				s.expectRejected(m.CheckActive())
				s.expectRejected(produce(m.Broker, "t", "lost"))
			}
			for s.joined(0); !s.state().Promoted && !t.Failed(); virtual.Sleep(100 * time.Millisecond) {
				_, err := s.nodes[0].Topics.Admin().CreateTopic(t.Context(), "new", catalog.Log, nil)
				s.expectRejected(err)
			}
			s.must(s.set(false, true))
			for _, m := range s.nodes {
				eventually(t, "writes resume", func() bool { return produce(m.Broker, "t", "b") == nil })
			}
		})
	}
}

func TestRestartedPrimaryServesWithoutBucket(t *testing.T) {
	inStoppedSite(t, 1, func(t *testing.T, s *primarySite) {
		s.bucket.Inject(func(objstore.Op, string) faultbucket.Fault { return faultbucket.Fault{Delay: time.Hour} })
		began := time.Now()
		s.start(0)
		if s.must(produce(s.nodes[0].Broker, "t", "b")); time.Since(began) > 5*time.Second {
			t.Errorf("the first write took %v", time.Since(began))
		}
	})
}

func TestCutOffNodeForgetsDiscardedMarker(t *testing.T) {
	inStoppedSite(t, 3, func(t *testing.T, s *primarySite) {
		s.partition(s.nodes[2])
		for i := range s.nodes {
			s.begin(i)
		}
		s.joined(0)
		eventually(t, "the promotion is recorded", func() bool { return s.state().Promoted })
		s.must(s.set(false, true))
		s.partition(&member{})
		virtual.Sleep(20 * time.Second)
		s.must(produce(s.nodes[2].Broker, "t", "b"))
	})
}

func TestNodesThatJoinDrillChangeNothingInBucket(t *testing.T) {
	inPrimarySite(t, 1, map[string]string{"local-bytes": "1"}, func(t *testing.T, s *primarySite) {
		first := &member{fs: s.promoted(standby.PromoteOptions{Drill: true})}
		bucket := faultbucket.New() // it has the location of the primary's
		drill := &testCluster{t: t, pipes: pipenet.New(), nodes: []*member{first}, configure: func(c *node.Config) { c.Bucket = bucket }}
		drill.start(0)
		drill.grow(2)
		virtual.Sleep(5 * time.Second)
		s.must(first.Close())
		for _, m := range drill.nodes[1:] {
			defer runManifests(t, m.Manifests, manifestInterval)()
		}
		virtual.Sleep(10 * time.Second)
		create(t, drill.nodes[1].Broker, "new", nil)
		if keys := bucket.Keys(""); len(keys) > 0 {
			t.Errorf("the drill wrote %v", keys)
		}
		if health, _ := drill.nodes[1].Health.ClusterStatus(t.Context()); !strings.Contains(fmt.Sprint(health.Problems()), "a drill") {
			t.Errorf("the status does not explain why the bucket is unused: %v", health.Problems())
		}
	})
}

func TestFailoverAfterFinalCutGivesNoGap(t *testing.T) {
	inPrimarySite(t, 3, nil, func(t *testing.T, s *primarySite) {
		old := s.nodes[0].Broker
		// A new leader appends the state of this producer.
		expectProduce(t, old, "t", sequences(batch.Producer{ID: randomProducerID(1), Session: 1}, 1, 2), "appended")
		s.stopWrites()
		_, before := readAll(t, old, "t", topicEnd, 0)
		s.partition(s.nodes[2])
		virtual.Sleep(5 * time.Second)
		readAll(t, old, "t", topicEnd, 0)
		virtual.Sleep(time.Second)
		_, after := readAll(t, old, "t", logreader.Start{Kind: logreader.StartCursor, Cursor: before}, 0)
		if after == before {
			t.Fatal("the failover did not move the cursor")
		}
		b := open(t, s.promoted(standby.PromoteOptions{}))
		s.must(produce(b, "t", "new"))
		d, err := b.Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: "t", Start: logreader.Start{Kind: logreader.StartCursor, Cursor: after}})
		if s.must(err); d.Gap != nil {
			t.Errorf("got the gap %+v", d.Gap)
		}
		same(t, values(t, d), []string{"new"})
	})
}

func TestOnlyVerifiedSwitchoverKeepsTimeline(t *testing.T) {
	inPrimarySite(t, 1, nil, func(t *testing.T, s *primarySite) {
		s.stopWrites()
		backups := faultbucket.New()
		_, err := archive.InBucket(backups).Create(t.Context(), s.nodes[0].Manifests, archive.Config{})
		s.must(err)
		promote := func(followed, reachable objstore.Bucket, o standby.PromoteOptions) *node.Broker {
			fs := faultfs.New(faultfs.Config{})
			s.must(followOnce(t, fs, followed))
			_, err := standby.Promote(t.Context(), standby.Config{FS: fs, Dir: "d", Source: standby.Source{Bucket: reachable}}, o)
			s.must(err)
			return open(t, fs)
		}
		old := s.nodes[0].Topics.Timeline()
		for name, b := range map[string]*node.Broker{
			"a restore":                recoverBroker(t, s.bucket, s.owner(), true),
			"a drill":                  promote(s.bucket, s.bucket, standby.PromoteOptions{Drill: true}),
			"a forced promotion":       promote(s.bucket, nil, standby.PromoteOptions{AcceptLoss: true}),
			"a promotion from backups": promote(backups, backups, standby.PromoteOptions{}),
		} {
			if b.Topics.Timeline() == old {
				t.Errorf("%s kept the timeline, although the primary can resume", name)
			}
		}
		if got := promote(s.bucket, s.bucket, standby.PromoteOptions{}).Topics.Timeline(); got != old {
			t.Errorf("a switchover changed the timeline from %d to %d", old, got)
		}
	})
}

func TestRevocationInReadOnlyClusterReplacesFinalManifest(t *testing.T) {
	inPrimarySite(t, 1, nil, func(t *testing.T, s *primarySite) {
		access := s.nodes[0].Access
		put := func(name string, value []byte) error {
			_, token, _ := access.AccessEntries()
			return access.PutAccess(t.Context(), catalog.Access{Name: acl.IdentityEntry + name, Value: value}, token)
		}
		identity := func(role string, tokens ...string) []byte {
			i := acl.Identity{Roles: []string{role}}
			for _, token := range tokens {
				i.Tokens = append(i.Tokens, acl.Token{Hash: acl.HashOf(token), Created: time.Unix(1, 0)})
			}
			return i.Encode()
		}
		s.must(put("ann", identity(acl.RoleMonitor, "leaked", "kept")))
		s.must(put("bob", identity(acl.RoleMonitor, "leaked")))
		s.stopWrites()
		s.expectRejected(put("ann", identity(acl.RoleMonitor, "new")))
		s.expectRejected(put("ann", identity(acl.RoleAdmin, "kept")))

		// The second revocation comes while the manifest for the first is being stored.
		s.bucket.Inject(func(op objstore.Op, key string) faultbucket.Fault {
			if op == objstore.OpPut && strings.HasPrefix(key, "recovery/") {
				_ = put("bob", nil) // only the first call finds the identity
			}
			return faultbucket.Fault{}
		})
		if s.must(put("ann", identity(acl.RoleMonitor, "kept"))); s.state().Final {
			t.Error("a manifest with a revoked token counts as final")
		}
		s.stopWrites()
		entries, _, _ := open(t, s.promoted(standby.PromoteOptions{})).Access.AccessEntries()
		if left := slices.Collect(entries.All()); len(left) != 1 || left[0].Name != acl.IdentityEntry+"ann" {
			t.Errorf("the promoted cluster has %d identities, want only ann", len(left))
		}
	})
}

func TestStandbyKeepsRecordsThatPrimaryLostToDamage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, fs := newRepairableBroker(t, "0")
		follow := func(disk *faultfs.FS) error {
			bucket := faultbucket.New()
			if _, err := archive.InBucket(bucket).Create(t.Context(), b.Manifests, archive.Config{}); err != nil {
				t.Fatal(err)
			}
			<-time.After(time.Minute)
			return followOnce(t, disk, bucket)
		}
		// expect promotes a standby, with a power failure at later and later steps, and checks its records.
		expect := func(disk *faultfs.FS, want []string, wantGap logreader.Gap) {
			for change, done := int64(1), false; !done; change += 5 {
				after := disk.Crash(faultfs.CrashOptions{})
				after.CrashAt(after.Changes() + change)
				_, _ = standby.Promote(t.Context(), standby.Config{FS: after, Dir: "d"}, standby.PromoteOptions{AcceptLoss: true})
				done, after = !after.Frozen(), after.Crash(faultfs.CrashOptions{})
				if _, err := standby.Promote(t.Context(), standby.Config{FS: after, Dir: "d"}, standby.PromoteOptions{AcceptLoss: true}); err != nil {
					t.Fatal(err)
				}
				promoted := open(t, after)
				got, gap := readForward(t, promoted, logreader.FetchRequest{})
				if same(t, got, want); gap != wantGap {
					t.Errorf("got the gap %+v, want %+v", gap, wantGap)
				}
				_ = promoted.Close()
			}
		}
		early, late := faultfs.New(faultfs.Config{}), faultfs.New(faultfs.Config{})
		if err := follow(early); err != nil {
			t.Fatal(err)
		}
		b.loseTail(fs)
		b.restart(func(c *node.Config) { c.FS = fs })
		if err := follow(early); status.CodeOf(err) != status.ConditionFailed {
			t.Errorf("got %v, want the follower to stop", err)
		}
		expect(early, b.want, logreader.Gap{})

		// A standby that never had the records follows, and reports them as lost.
		for range 2 {
			b.write(1)
			if err := follow(late); err != nil {
				t.Fatal(err)
			}
		}
		want, gap := readForward(t, b.Broker, logreader.FetchRequest{})
		expect(late, want, gap)
	})
}
