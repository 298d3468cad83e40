package tiering

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/testing/testscale"
)

// The simulation drives this package and the real catalog with a faulty bucket. Nodes are killed between any two steps
// and decide on outdated catalogs. Commands and uploads are lost, delayed and repeated, and uploads are silently
// damaged. Clusters are restored and cloned while the original keeps running.
//
// It makes the two assumptions of the design: each cluster reaches the bucket once per grace period, and an object is
// not damaged between its last verification and the release of its replicas.

const (
	simGrace    = 40 * time.Minute
	simLocation = "s3://bucket/right"
	simSteps    = 600
	// intact and altered are the contents of segment objects.
	intact, altered = "intact", "altered"
)

type sim struct {
	rand   *rand.Rand
	broken rule
	now    ident.Timestamp
	// objects maps the location and key of each object to its contents.
	objects  map[string]string
	clusters []*simCluster
	// delayed holds the commands and uploads that are still in flight.
	delayed []func()
	// faulty enables random failures, and readOnly makes all writes to the bucket fail.
	faulty, readOnly, cloned bool

	// named holds the objects that a catalog has ever named, and lastUsed the last time at which each was committed.
	named    map[string]bool
	lastUsed map[string]ident.Timestamp
	// verified holds the objects that must not be damaged, and tampered those that were. orphans holds those that the
	// catalog rightly does not name any more.
	verified          map[string]int
	tampered, orphans map[string]bool
	seen              map[string]int
	violation         string
}

type simCluster struct {
	state *catalog.State
	nodes []*simNode
	// sealed is the total size of the segments that were ever sealed, and sealedBefore that total before each segment.
	sealed       uint64
	sealedBefore map[ident.SegmentID]uint64
	markers      map[ident.Incarnation]string
}

type simNode struct {
	store    ident.StoreID
	location string
	down     bool
	// topic and bucket are the node's possibly outdated view of the catalog.
	topic  *catalog.Topic
	bucket catalog.Bucket
	job    *Job
}

var simTopic = catalog.Name{Tenant: catalog.DefaultTenant, Namespace: catalog.DefaultNamespace, Topic: "orders"}

func (s *sim) failf(format string, args ...any) {
	if s.violation == "" {
		s.violation = fmt.Sprintf(format, args...)
	}
}

func (s *sim) id() (id ident.Incarnation) {
	binary.LittleEndian.PutUint64(id[:], s.rand.Uint64()|1)
	return id
}

func (s *sim) chance(percent int) bool { return s.rand.IntN(100) < percent }
func (s *sim) fault(percent int) bool  { return s.faulty && s.chance(percent) }

func (s *sim) addCluster(state *catalog.State, sealedBefore map[ident.SegmentID]uint64, sealed uint64) *simCluster {
	c := &simCluster{state: state, sealed: sealed, sealedBefore: sealedBefore, markers: map[ident.Incarnation]string{}}
	for i := range 3 {
		c.nodes = append(c.nodes, &simNode{store: ident.StoreID{byte(i + 1)}, location: simLocation})
	}
	s.clusters = append(s.clusters, c)
	s.round(c, false)
	return c
}

func (c *simCluster) topic() *catalog.Topic {
	t, _ := c.state.Lookup(simTopic)
	return t
}

func (c *simCluster) stores() (list []ident.StoreID) {
	for _, n := range c.nodes {
		list = append(list, n.store)
	}
	return list
}

func (s *sim) env(c *simCluster, n *simNode) *Env {
	alive := func(store ident.StoreID) bool { return !c.nodes[store[0]-1].down }
	return &Env{Self: n.store, Alive: alive, Location: n.location, Bucket: n.bucket, Now: s.now, ClockOK: true, broken: s.broken}
}

func (s *sim) settings() catalog.Settings {
	settings := catalog.DefaultSettings()
	if s.chance(70) {
		settings.LocalBytes = uint64(1 + s.rand.IntN(4000))
	}
	if s.chance(50) {
		settings.LocalAge = time.Duration(1+s.rand.IntN(20)) * time.Minute
	}
	return settings
}

// apply applies a command at once, and checks it if it takes effect.
func (s *sim) apply(c *simCluster, cmd catalog.Command) bool {
	before := c.topic()
	res, err := c.state.Apply(cmd)
	if err != nil || res.Repeated {
		return err == nil
	}
	s.seen[strings.TrimPrefix(fmt.Sprintf("%T", cmd), "catalog.")]++
	switch cmd := cmd.(type) {
	case catalog.BeginUpload:
		s.named[path(cmd.Object)] = true
	case catalog.CommitUpload:
		if p := path(cmd.Object.ObjectID); s.objects[p] != intact && !s.tampered[p] {
			s.failf("a committed object is %q", s.objects[p])
		}
	case catalog.ReleaseReplicas:
		r, _ := before.Range(cmd.Range)
		g, limits := r.Segment(cmd.Object.Segment), before.Settings
		tooLarge := limits.LocalBytes > 0 && c.sealed-c.sealedBefore[g.ID] > limits.LocalBytes
		if !tooLarge && (limits.LocalAge == 0 || s.now.Sub(g.LastTime) <= limits.LocalAge) {
			s.failf("segment %v was released within the local limits", g.ID)
		}
	}
	return true
}

func path(id catalog.ObjectID) string { return simLocation + "/" + id.Key() }

// propose submits a command, which may be lost, delayed or repeated. It returns false if the outcome is unknown.
func (s *sim) propose(c *simCluster, cmd catalog.Command) bool {
	if s.fault(20) {
		release, _ := cmd.(catalog.ReleaseReplicas)
		s.verified[path(release.Object)]++
		s.delayed = append(s.delayed, func() {
			s.verified[path(release.Object)]--
			s.apply(c, cmd)
		})
		if s.chance(50) {
			return false
		}
	}
	return !s.fault(5) && s.apply(c, cmd) && !s.fault(5)
}

// write changes an object, or deletes it if contents is empty. It may fail, with or without an effect.
func (s *sim) write(path, contents string) bool {
	if s.faulty && s.readOnly || s.fault(10) {
		return false
	}
	if s.objects[path] = contents; contents == "" {
		delete(s.objects, path)
	}
	return !s.fault(10)
}

// step lets a node take one step of a job.
func (s *sim) step(c *simCluster, n *simNode) {
	if !s.fault(25) {
		n.topic, n.bucket = c.topic(), c.state.Bucket()
	}
	e := s.env(c, n)
	if n.job == nil && n.topic != nil {
		if tasks, _ := e.Plan(n.topic); len(tasks) > 0 {
			n.job = &Job{Task: tasks[s.rand.IntN(min(len(tasks), 2))]}
		}
	}
	if n.down || n.job == nil {
		return
	}
	step, ok := n.job.Next(e, n.topic, s.id()), true
	at := n.location + "/" + step.Object.Key()
	switch step.Action {
	case Done:
		n.job = nil
	case Propose:
		if release, is := step.Command.(catalog.ReleaseReplicas); is && !e.Bucket.Owns(release.Object.Owner) {
			s.failf("replicas are released for an object that another cluster may delete")
		}
		ok = s.propose(c, step.Command)
	case Put:
		ok = s.put(n, at, step.Object)
	case Verify:
		switch ok = !s.fault(10); {
		case !ok:
		case s.objects[at] == intact:
			n.job.Verified(step.Object.ObjectID)
		default:
			n.job.Damaged(step.Object.ObjectID)
			s.seen["damaged"]++
		}
	}
	if !ok {
		n.job.Failed()
	}
}

func (s *sim) put(n *simNode, at string, o catalog.Object) bool {
	if !s.named[path(o.ObjectID)] {
		s.failf("an object is uploaded that no catalog has named")
	}
	if s.fault(10) {
		s.orphans[at] = true // it may arrive after its deletion
		s.delayed = append(s.delayed, func() { s.objects[at] = intact })
		return false
	}
	contents := intact
	if s.fault(10) && !s.protected(at) {
		contents = altered
	}
	if !s.write(at, contents) {
		return false
	}
	o.Size, o.IndexAt = 2, 1
	n.job.Written(o)
	return true
}

// protected reports whether damage to an object would be beyond the design's assumptions.
func (s *sim) protected(at string) bool {
	for _, c := range s.clusters {
		for _, n := range c.nodes {
			if n.job != nil && path(n.job.verified) == at {
				return true
			}
		}
		for _, g := range segmentsOf(c.topic()) {
			if g.Released() && path(g.Object.ObjectID) == at {
				return true
			}
		}
	}
	return s.verified[at] > 0
}

func segmentsOf(t *catalog.Topic) (all []catalog.SealedSegment) {
	if t != nil {
		for _, r := range t.Ranges {
			all = append(all, r.Segments...)
		}
	}
	return all
}

// round performs the duties of the control plane's leader, in the order of the broker's driver.
func (s *sim) round(c *simCluster, faulty bool) {
	defer func(was bool) { s.faulty = was }(s.faulty)
	s.faulty = faulty
	env := func() *Env { return s.env(c, &simNode{location: simLocation, bucket: c.state.Bucket()}) }
	at := func(key string) string { return simLocation + "/" + key }
	if cmd, ok := env().Claim(true, s.id(), s.id(), s.id()); ok {
		if !s.write(at(HeartbeatKey(cmd.Bucket.Owner)), cmd.Bucket.Heartbeats[0].String()) || !s.propose(c, cmd) {
			return
		}
	}
	s.markInherited(c)
	key := at(HeartbeatKey(c.state.Bucket().Owner))
	seen := Evidence{Heartbeat: s.objects[key], Heirs: map[ident.Incarnation][]string{}}
	value, cmd := env().Heartbeat(seen.Heartbeat, s.id(), s.id())
	if cmd != nil && !s.propose(c, cmd) || !s.write(key, value.String()) {
		return
	}
	for _, owner := range env().Sweep(c.state.RetiredObjects(), simGrace, seen).List {
		seen.Heirs[owner] = nil
		for _, p := range slices.Sorted(maps.Keys(s.objects)) {
			if strings.HasPrefix(p, at(HeirsPrefix(owner))) {
				seen.Heirs[owner] = append(seen.Heirs[owner], strings.TrimPrefix(p, at("")))
			}
		}
	}
	plan := env().Sweep(c.state.RetiredObjects(), simGrace, seen)
	s.propose(c, catalog.DateObjects{Now: s.now, Objects: plan.Date})
	for _, id := range plan.Forget {
		s.orphans[path(id)] = true
	}
	for _, id := range plan.Delete {
		if used, ok := s.lastUsed[path(id)]; ok && s.now.Sub(used) < simGrace && len(s.clusters) == 1 {
			s.failf("an object is deleted %v after its last use", s.now.Sub(used))
		}
		if s.write(path(id), "") {
			plan.Forget = append(plan.Forget, id)
			s.seen["deleted"]++
		}
	}
	s.propose(c, catalog.ForgetObjects{Objects: plan.Forget})
}

func (s *sim) markInherited(c *simCluster) {
	b, needed := c.state.Bucket(), map[ident.Incarnation]bool{}
	for _, g := range segmentsOf(c.topic()) {
		if g.Object != nil {
			needed[g.Object.Owner] = true
		}
	}
	for _, o := range c.state.RetiredObjects() {
		needed[o.Owner] = true
	}
	for owner := range needed {
		if owner != b.Owner {
			c.markers[owner] = simLocation + "/" + HeirKey(owner, b.Owner)
			s.objects[c.markers[owner]] = "marker"
		}
	}
	for owner, marker := range c.markers {
		if !needed[owner] || owner == b.Owner {
			delete(s.objects, marker)
		}
	}
}

// changeTopic does what producers, retention and operators do to a topic.
func (s *sim) changeTopic(c *simCluster) {
	t := c.topic()
	if t == nil {
		s.apply(c, catalog.CreateTopic{
			ID: s.id(), Name: simTopic, Type: catalog.Log, Settings: s.settings(), Replicas: c.stores(), Deletions: c.state.Deletions(),
			Owner: catalog.Owner{Store: c.nodes[0].store, Process: s.id()},
		})
		return
	}
	r := t.Route(ident.Position(s.rand.Uint64()))
	s.now++
	seal := catalog.Seal{End: r.Open.Base + 5, Bytes: 1000, LastTime: s.now}
	if s.chance(80) {
		seal.Users = 4
	}
	switch n := s.rand.IntN(100); {
	case n < 2:
		s.apply(c, catalog.DeleteTopic{Topic: t.ID})
	case n < 12:
		s.apply(c, catalog.AlterTopic{Topic: t.ID, Version: t.Version, Token: s.id(), Settings: s.settings()})
	case n < 27:
		if r = t.Ranges[s.rand.IntN(len(t.Ranges))]; len(r.Segments) > 1 {
			through := r.Segments[s.rand.IntN(len(r.Segments)/2)].ID
			s.apply(c, catalog.Trim{Topic: t.ID, TopicVersion: t.Version, Range: r.ID, Through: through})
		}
	case n < 32:
		c.sealedBefore[r.Open.ID], c.sealed = c.sealed, c.sealed+seal.Bytes
		s.apply(c, catalog.Split{
			Topic: t.ID, At: r.KeyRange.First + (r.KeyRange.Last-r.KeyRange.First)/2, Below: c.stores(), Above: c.stores(),
			Ending: catalog.Ending{Range: r.ID, Epoch: r.Epoch, Version: r.Version, Open: r.Open.ID, Seal: seal},
		})
	default:
		c.sealedBefore[r.Open.ID], c.sealed = c.sealed, c.sealed+seal.Bytes
		s.apply(c, catalog.Roll{Topic: t.ID, Range: r.ID, Epoch: r.Epoch, Version: r.Version, Open: r.Open.ID, Seal: seal, Replicas: c.stores()})
	}
}

// fork starts a second cluster from c: a restored one, a clone, or a clone that gets a new owner ID.
func (s *sim) fork(c *simCluster) {
	loader := catalog.NewLoader()
	for chunk := range c.state.Snapshot() {
		if err := loader.Add(chunk); err != nil {
			s.failf("%v", err)
			return
		}
	}
	state, err := loader.State()
	if err != nil {
		s.failf("%v", err)
		return
	}
	switch kind := s.rand.IntN(3); kind {
	case 0:
		released := map[ident.SegmentID]bool{}
		for _, g := range segmentsOf(c.topic()) {
			released[g.ID] = g.Released()
		}
		state = state.MovedWith(catalog.Owner{Store: c.nodes[0].store, Process: s.id()}, func(id ident.SegmentID) bool { return released[id] })
	case 1:
		s.cloned = true
	case 2:
		_, _ = state.Apply(catalog.PutBucket{Bucket: catalog.Bucket{Location: simLocation, Token: s.id()}, Before: state.Bucket().Token})
	}
	s.addCluster(state, maps.Clone(c.sealedBefore), c.sealed)
}

// tamper deletes or alters an object whose segment still has replicas.
func (s *sim) tamper(c *simCluster) {
	if all := segmentsOf(c.topic()); len(all) > 0 {
		if o := all[s.rand.IntN(len(all))].Object; o != nil && !s.protected(path(o.ObjectID)) {
			if s.tampered[path(o.ObjectID)], s.objects[path(o.ObjectID)] = true, altered; s.chance(50) {
				delete(s.objects, path(o.ObjectID))
			}
		}
	}
}

// check verifies the invariants that hold after every event.
func (s *sim) check() {
	for _, c := range s.clusters {
		if c.state.Bucket().Contested && !s.cloned {
			s.failf("a cluster without a clone is contested")
		}
		t := c.topic()
		if t == nil {
			continue
		}
		for _, r := range t.Ranges {
			for i := range r.Segments {
				g := &r.Segments[i]
				if !g.Object.Committed() {
					continue
				}
				at := path(g.Object.ObjectID)
				if s.lastUsed[at] = s.now; g.Released() && s.objects[at] != intact {
					s.failf("segment %v is lost: its only copy is %q", g.ID, s.objects[at])
				}
			}
			if !r.Sealed() && failoverReadsBucket(t, r) {
				s.failf("a failover of range %v would read the bucket", r.ID)
			}
		}
	}
}

// failoverReadsBucket assumes the worst: only the segments with user records have a complete producer snapshot. It
// ignores ranges that were trimmed, since retention itself keeps their snapshot.
func failoverReadsBucket(t *catalog.Topic, r *catalog.Range) bool {
	for _, g := range slices.Backward(r.Segments) {
		if g.Released() || g.Users > 0 {
			return g.Released()
		}
	}
	return r.Start == 0 && slices.ContainsFunc(r.Parents, func(id ident.RangeID) bool {
		parent, _ := t.Range(id)
		return failoverReadsBucket(t, parent)
	})
}

func (s *sim) advance(d time.Duration) {
	const period = ident.Timestamp(simGrace / 3 / time.Microsecond)
	before := s.now
	if s.now += ident.Timestamp(d.Microseconds()); before/period != s.now/period && (len(s.clusters) > 1 || !s.faulty) {
		for _, c := range s.clusters {
			s.round(c, false)
		}
	}
}

func (s *sim) event() {
	c := s.clusters[s.rand.IntN(len(s.clusters))]
	node := c.nodes[s.rand.IntN(len(c.nodes))]
	switch n := s.rand.IntN(1000); {
	case n < 600:
		s.step(c, node)
	case n < 720:
		s.changeTopic(c)
	case n < 800:
		s.advance(time.Duration(s.rand.IntN(400)) * time.Second)
	case n < 880:
		s.round(c, true)
	case n < 930 && len(s.delayed) > 0:
		i := s.rand.IntN(len(s.delayed))
		s.delayed[i]()
		s.delayed = slices.Delete(s.delayed, i, i+1)
	case n < 930:
	case n < 965:
		// Kill the node. It may stay down, or come back with the wrong bucket.
		node.job, node.down, node.location = nil, s.chance(25), simLocation
		if s.chance(15) {
			node.location = "s3://bucket/wrong"
		}
	case n < 985:
		s.tamper(c)
	case n < 997:
		s.readOnly = s.chance(25)
	case len(s.clusters) < 3:
		s.fork(c)
	}
}

// settle ends all faults, and checks that every cluster then finishes its work.
func (s *sim) settle() {
	s.faulty = false
	for _, deliver := range s.delayed {
		deliver()
	}
	for pass := range 12 {
		s.advance(simGrace / 3)
		for _, c := range s.clusters {
			for _, n := range c.nodes {
				n.down, n.location = false, simLocation
			}
			for _, n := range c.nodes {
				for busy, steps := true, 0; busy && pass < 4; steps++ {
					s.step(c, n)
					tasks := []Task(nil)
					if n.topic != nil {
						tasks, _ = s.env(c, n).Plan(n.topic)
					}
					if busy = n.job != nil || len(tasks) > 0; steps > 10_000 {
						s.failf("the jobs do not end")
						return
					}
				}
			}
		}
		s.check()
	}
	for _, c := range s.clusters {
		if err := c.state.Check(); err != nil {
			s.failf("%v", err)
		}
		if t := c.topic(); t != nil && UsageOf(t).BacklogSegments > 0 {
			s.failf("segments were never uploaded: %+v", UsageOf(t))
		}
	}
	if len(s.clusters) == 1 {
		s.checkNoLeftovers(s.clusters[0])
	}
}

func (s *sim) checkNoLeftovers(c *simCluster) {
	if n := c.state.CountRetiredObjects(); n > 0 {
		s.failf("%d retired objects were never deleted", n)
	}
	for _, g := range segmentsOf(c.topic()) {
		if g.Object != nil {
			delete(s.objects, path(g.Object.ObjectID))
		}
	}
	for at := range s.objects {
		if strings.Contains(at, "/segments/") && !s.orphans[at] {
			s.failf("an object is left that no catalog names")
		}
	}
}

func simulate(seed uint64, broken rule, seen map[string]int) (violation string) {
	s := &sim{
		rand: rand.New(rand.NewPCG(seed, 0)), broken: broken, now: 1_000_000, faulty: true, seen: seen,
		objects: map[string]string{}, named: map[string]bool{}, lastUsed: map[string]ident.Timestamp{},
		verified: map[string]int{}, tampered: map[string]bool{}, orphans: map[string]bool{},
	}
	s.addCluster(catalog.New(), map[ident.SegmentID]uint64{}, 0)
	for i := 0; i < simSteps && s.violation == ""; i++ {
		s.event()
		s.check()
	}
	if s.violation == "" {
		s.settle()
	}
	return s.violation
}

func TestSimulationKeepsInvariants(t *testing.T) {
	seen := map[string]int{}
	for seed := range uint64(testscale.Pick(20, 1000)) {
		if violation := simulate(seed, 0, seen); violation != "" {
			t.Fatalf("seed %d: %s", seed, violation)
		}
	}
	for _, event := range []string{"CommitUpload", "ReleaseReplicas", "Split", "Trim", "DeleteTopic", "damaged", "deleted"} {
		if seen[event] == 0 {
			t.Errorf("the simulation never reached %s: %v", event, seen)
		}
	}
	t.Log(seen)
}

func TestSimulationDetectsEachDisabledRule(t *testing.T) {
	const maxSeeds = 500
	for broken := rule(1); broken < ruleCount; broken++ {
		violation, seed := "", uint64(0)
		for ; violation == "" && seed < maxSeeds; seed++ {
			violation = simulate(seed, broken, map[string]int{})
		}
		if violation == "" {
			t.Errorf("rule %d can be disabled without a violation in %d seeds", broken, maxSeeds)
		}
		t.Logf("rule %d, seed %d: %s", broken, seed-1, violation)
	}
}
