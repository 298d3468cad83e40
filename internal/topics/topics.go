package topics

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/status"
)

// Topic is one incarnation of a topic as this broker serves it.
type Topic struct {
	b    *Base
	id   ident.TopicID
	name catalog.Name
	// state is the topic as the catalog had it last. Only refresh replaces it,
	// under refreshMu, so that it never goes back.
	state     atomic.Pointer[topicState]
	refreshMu sync.Mutex
	sessionMu sync.Mutex
	// gone is why the topic takes and gives nothing more; nil while it is there.
	gone atomic.Pointer[status.Error]
	// turn goes round the ranges that take batches without keys.
	turn atomic.Uint64
	// written and restless say that it is among those of its Base.
	written, restless atomic.Bool
	// trimming: retention proposes what may go.
	trimming atomic.Bool
	// log is the topic read as a stream.
	log *stream.Log
}

// topicState is what follows from one look at the catalog.
type topicState struct {
	*stream.State
	// activeRanges take appends, in the order of their key ranges.
	activeRanges []*Range
	// routes say which of them takes an append.
	routes leader.Routes
}

func newTopic(b *Base, info *catalog.Topic) *Topic {
	t := &Topic{b: b, id: info.ID, name: info.Name}
	t.log = stream.New(info, host{b}, asStream{t}, b.maps, &b.metrics.Stream)
	t.state.Store(t.stateOf(info, nil))
	return t
}

// stateOf makes the state of a topic, with the ranges that were served before.
func (t *Topic) stateOf(info *catalog.Topic, before []*Range) *topicState {
	routes := leader.RoutesOf(info)
	s := &topicState{State: stream.StateOf(info, routes.Ranges()), routes: routes}
	served := make(map[ident.RangeID]*Range, len(before))
	for _, r := range before {
		served[r.id] = r
	}
	for _, cr := range s.routes.Ranges() {
		r := served[cr.ID]
		if r == nil {
			r = newRange(t, cr)
		}
		s.activeRanges = append(s.activeRanges, r)
	}
	return s
}

// Info is the topic as the catalog had it last.
func (t *Topic) Info() *catalog.Topic { return t.state.Load().Info }

// over is why the topic is no more, or nil.
func (t *Topic) over() error {
	if err := t.gone.Load(); err != nil {
		return err
	}
	return nil
}

// Gone says that the topic was deleted, or is not served here any more.
func (t *Topic) Gone() bool { return t.over() != nil }

// ActiveRange is the range that takes the appends of a position.
func (t *Topic) ActiveRange(p ident.Position) *Range { return t.state.Load().activeRange(p) }

// ActiveRanges are the ranges that take appends, in the order of their key ranges.
func (t *Topic) ActiveRanges() []*Range { return t.state.Load().activeRanges }

// Name is that of the topic, ID its identity and Log the topic read as a stream.
func (t *Topic) Name() string { return t.name.Short() }

// ID is the identity of the topic.
func (t *Topic) ID() ident.TopicID { return t.id }

// Log is the topic read as a stream.
func (t *Topic) Log() *stream.Log { return t.log }

// activeRange is the range that takes the appends of a position.
func (s *topicState) activeRange(p ident.Position) *Range { return s.activeRanges[s.routes.Find(p)] }

func (t *Topic) describe() TopicInfo {
	info := t.Info()
	return TopicInfo{
		Name: info.Name.Short(), ID: info.ID, Type: info.Type, Settings: info.Settings, Created: info.Created,
	}
}

// CreateTopic creates a topic. Settings that are not named have their
// defaults. The errors are invalid_name, invalid_argument, topic_exists,
// not_supported for types that this version does not serve, limit_reached,
// disk_full.
func (b *Base) CreateTopic(ctx context.Context, name string, typ catalog.TopicType, settings map[string]string) (TopicInfo, error) {
	n, err := catalog.ParseName(name)
	if err != nil {
		return TopicInfo{}, err
	}
	return b.Create(ctx, n, typ, settings)
}

// Create creates a topic of a parsed name, which may be one of the broker's own.
func (b *Base) Create(ctx context.Context, n catalog.Name, typ catalog.TopicType, settings map[string]string) (TopicInfo, error) {
	parsed, err := catalog.ParseSettings(settings)
	if err != nil {
		return TopicInfo{}, err
	}
	if err := b.supports(typ, parsed); err != nil {
		return TopicInfo{}, err
	}
	cmd := catalog.CreateTopic{
		ID: ident.NewIncarnation(), Name: n, Type: typ, Settings: parsed, Created: b.clock.Timestamp(), Owner: b.owner,
		OwnEpochs: b.Level() >= 2, AnyNamespace: !n.InDefault() && b.Level() >= 3,
	}
	nodes, key := b.Nodes(), binary.LittleEndian.Uint64(cmd.ID[:])
	cmd.Owner = b.members.FirstOwner(nodes, b.owner, key)
	cmd.Replicas = b.members.Place(nodes, &catalog.Topic{ID: cmd.ID, Type: typ, Settings: parsed}, 0, key, 0, cmd.Owner.Store)
	topics := 0
	b.control.View(func(s *catalog.Catalog) { cmd.Deletions, topics = s.Of(n).Deletions(), s.Len() })
	if topics >= b.cfg.MaxTopics {
		b.metrics.Limit("topics")
		return TopicInfo{}, status.NewPermanent(status.LimitReached, "there are %d topics, which is the most", topics)
	}
	res, err := b.Propose(ctx, cmd)
	if err != nil {
		return TopicInfo{}, err
	}
	t, _ := b.adopt(res.Topic)
	return t.describe(), nil
}

// supports refuses settings that this cluster cannot keep, or that a topic of a type must not
// have.
func (b *Base) supports(typ catalog.TopicType, s catalog.Settings) error {
	if err := b.Needs(s.Level(), "the setting duplicate-window, split-rate or split-bytes"); err != nil {
		return err
	}
	if typ == catalog.Counter && (s.RetentionAge > 0 || s.RetentionBytes > 0) {
		return status.New(status.InvalidArgument,
			"a counter has no retention: it would forget what was added long ago; compaction gives its space back")
	}
	nodes := max(len(b.Nodes()), 1)
	if need := int(s.Replicas)/2 + 1; need > nodes {
		return status.New(status.NotSupported,
			"replicas=%d needs at least %d nodes, and there are %d: such a topic could not be written; use auto", s.Replicas, need, nodes)
	}
	return nil
}

// DescribeTopic shows a topic as an operator sees it.
func (b *Base) DescribeTopic(ctx context.Context, name string) (TopicDescription, error) {
	t, err := b.Lookup(name)
	if err != nil {
		return TopicDescription{}, err
	}
	if err := t.current(ctx); err != nil {
		b.log.Warn("a topic is described as far as this broker knows", "topic", t.name, "err", err)
	}
	d := TopicDescription{TopicInfo: t.describe(), Ranges: t.describeRanges()}
	d.Keys = t.keyUsage(ctx, d.Bytes())
	return d, nil
}

// AlterTopic changes the settings that are named. A changed fsync policy
// applies from the next segment, which is opened at once.
func (b *Base) AlterTopic(ctx context.Context, name string, changes map[string]string) (TopicInfo, error) {
	if len(changes) == 0 {
		return TopicInfo{}, status.New(status.InvalidArgument, "no setting is named")
	}
	// Another change may come between the reading and the command; the
	// command then conflicts and is decided anew.
	const attempts = 10
	var err error
	for range attempts {
		var t *Topic
		if t, err = b.Lookup(name); err != nil {
			return TopicInfo{}, err
		}
		info := t.Info()
		var settings catalog.Settings
		if settings, err = info.Settings.With(changes); err != nil {
			return TopicInfo{}, err
		}
		if err = b.supports(info.Type, settings); err != nil {
			return TopicInfo{}, err
		}
		if settings == info.Settings {
			return t.describe(), nil
		}
		_, err = b.Propose(ctx, catalog.AlterTopic{
			Topic: info.ID, Version: info.Version, Token: ident.NewIncarnation(), Settings: settings,
		})
		if err == nil {
			t.altered()
			return t.describe(), nil
		}
		if !errors.Is(err, catalog.ErrConflict) {
			return TopicInfo{}, err
		}
		t.Refresh()
	}
	return TopicInfo{}, status.New(status.Overloaded, "topic %q keeps changing: %w", name, err)
}

// Refresh takes the topic's present state from the catalog, and says whether that is
// another. What a command answered is not taken over instead: answers to two commands
// may be looked at in another order than they were applied.
func (t *Topic) Refresh() bool {
	if t.present() == t.Info() {
		return false
	}
	t.refreshMu.Lock()
	defer t.refreshMu.Unlock()
	before, info := t.state.Load(), t.present()
	if info == before.Info {
		return false
	}
	next := t.stateOf(info, before.activeRanges)
	hand := t.handOver(before, next)
	t.state.Store(next)
	hand()
	for _, cr := range info.Ranges {
		if old, ok := before.Info.Range(cr.ID); !ok || old != cr {
			t.b.replicas.Follow(cr)
		}
	}
	for _, old := range before.Info.Ranges {
		if _, ok := info.Range(old.ID); !ok {
			t.b.replicas.Drop(old.ID) // it has ended, and nothing is left of its log
		}
	}
	return true
}

// present is the topic as the catalog has it now; as it had it last if it was deleted.
func (t *Topic) present() *catalog.Topic {
	info := t.Info()
	t.b.control.View(func(s *catalog.Catalog) {
		if now, ok := s.Of(t.name).Topic(t.id); ok {
			info = now
		}
	})
	return info
}

// barrier returns nil when the catalog here has all that was decided about the topic before the call.
func (t *Topic) barrier(ctx context.Context) error { return t.b.control.BarrierOf(ctx, t.name) }

// altered takes over changed settings.
func (t *Topic) altered() {
	t.Refresh()
	for _, r := range t.state.Load().activeRanges {
		r.altered()
	}
}

// DeleteTopic deletes a topic and all its records.
func (b *Base) DeleteTopic(ctx context.Context, name string) error {
	t, err := b.Lookup(name)
	if err != nil {
		return err
	}
	if _, err := b.Propose(ctx, catalog.DeleteTopic{Topic: t.id, Deleted: b.clock.Timestamp()}); err != nil {
		return err
	}
	b.bury(t)
	return nil
}
