package topics

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// Admin creates, alters, describes and deletes topics, and starts the splits, merges and compactions that an operator asks
// for. It is safe for concurrent use.
type Admin struct{ b *Manager }

// Admin returns the administration of the broker's topics.
func (b *Manager) Admin() *Admin { return &Admin{b} }

// CreateTopic creates a topic. Omitted settings get their defaults. The errors are invalid_name,
// invalid_argument, topic_exists, not_supported if the cluster cannot provide the type or settings,
// limit_reached and disk_full.
func (a *Admin) CreateTopic(ctx context.Context, name string, typ catalog.TopicType, settings map[string]string) (TopicInfo, error) {
	n, err := catalog.ParseName(name)
	if err != nil {
		return TopicInfo{}, err
	}
	return a.Create(ctx, n, typ, settings)
}

// CreateRestoredTopic is like CreateTopic for a topic that will receive the data of a backup. Its epochs start after a
// random jump, so that it does not issue the key versions of its original or of another restore.
func (a *Admin) CreateRestoredTopic(
	ctx context.Context, name string, typ catalog.TopicType, settings map[string]string, starts catalog.PartitionStarts,
) (TopicInfo, error) {
	n, err := catalog.ParseName(name)
	if err != nil {
		return TopicInfo{}, err
	}
	jump := catalog.EpochJump(ident.NewIncarnation())
	return a.create(ctx, catalog.CreateTopic{Name: n, Type: typ, SkippedEpochs: jump, Starts: starts.Compact()}, settings)
}

// Create is like CreateTopic for a parsed name, and can also create internal topics.
func (a *Admin) Create(ctx context.Context, n catalog.Name, typ catalog.TopicType, settings map[string]string) (TopicInfo, error) {
	return a.create(ctx, catalog.CreateTopic{Name: n, Type: typ}, settings)
}

// create completes and proposes a command that has its name and type, and the fields of a restored topic.
func (a *Admin) create(ctx context.Context, cmd catalog.CreateTopic, settings map[string]string) (TopicInfo, error) {
	b, n, typ := a.b, cmd.Name, cmd.Type
	parsed, err := catalog.ParseSettings(settings)
	if err == nil {
		err = parsed.CheckPolicyChange(catalog.DefaultSettings(), settings)
	}
	if err != nil {
		return TopicInfo{}, err
	}
	if err := cmp.Or(a.validateSettings(typ, parsed), a.validateReplicas(parsed.Replicas), cmd.Starts.Check(parsed.Partitions)); err != nil {
		return TopicInfo{}, err
	}
	cmd.ID, cmd.Settings, cmd.Created = ident.NewIncarnation(), parsed, b.clock.Timestamp()
	cmd.OwnEpochs, cmd.AnyNamespace = true, !n.InDefault()
	nodes, key := b.Nodes(), binary.LittleEndian.Uint64(cmd.ID[:])
	leaders, release := b.census.ReserveFirstLeaders(n, key, int(max(parsed.Partitions, 1)))
	defer release()
	planned := &catalog.Topic{ID: cmd.ID, Name: n, Type: typ, Settings: parsed}
	cmd.Owner = leaders[0]
	cmd.Replicas = b.members.Place(nodes, planned, 0, key, 0, cmd.Owner.Store)
	for i, l := range leaders[:parsed.Partitions] {
		cmd.Layout.Add(catalog.Placement{Owner: l, Replicas: b.members.Place(nodes, planned, ident.RangeID(i), key, 0, l.Store)})
	}
	topics := 0
	b.control.View(func(s *catalog.Catalog) { cmd.Deletions, topics = s.Of(n).Deletions(), s.Len() })
	if topics >= b.cfg.MaxTopics {
		b.metrics.Limit("topics")
		return TopicInfo{}, status.NewPermanent(status.LimitReached,
			"topic limit reached (%d topics): delete unused topics first", topics)
	}
	if err := a.pinPartitions(ctx, parsed); err != nil {
		return TopicInfo{}, err
	}
	if cmd.Starts.NeedsLinks() {
		if err := a.enableGrowth(ctx); err != nil {
			return TopicInfo{}, err
		}
	}
	res, err := b.Propose(ctx, cmd)
	if err != nil {
		return TopicInfo{}, err
	}
	t, _ := b.getOrAddTopic(res.Topic)
	return t.describe(), nil
}

// validateSettings rejects settings that the cluster cannot provide or that are invalid for the topic's type.
func (a *Admin) validateSettings(typ catalog.TopicType, s catalog.Settings) error {
	if err := a.validateTiering(s); err != nil {
		return err
	}
	if err := a.checkSettingsSupported(s); err != nil {
		return err
	}
	return s.CheckFor(typ)
}

// validateReplicas rejects a replica count of which the cluster's nodes are not a majority. Removed nodes do not count.
func (a *Admin) validateReplicas(replicas uint8) error {
	nodes := max(len(slices.DeleteFunc(slices.Clone(a.b.Nodes()), func(n *catalog.Node) bool { return n.Lost })), 1)
	return catalog.CheckReplicas(replicas, nodes)
}

// validateTiering rejects local limits that this cluster cannot enforce.
func (a *Admin) validateTiering(s catalog.Settings) error {
	if !s.Tiered() {
		return nil
	}
	return s.CheckBucket(a.b.maps.HasBucket())
}

// DescribeTopic returns the operator's view of a topic. If a leader is unreachable, it uses the last known high
// watermark.
func (a *Admin) DescribeTopic(ctx context.Context, name string) (TopicDescription, error) {
	t, err := a.b.Lookup(name)
	if err != nil {
		return TopicDescription{}, err
	}
	if err := t.reads().SyncWatermarks(ctx); err != nil {
		a.b.log.Warn("failed to sync high watermarks, topic description may be stale", "topic", t.name, "err", err)
	}
	d := TopicDescription{TopicInfo: t.describe(), Ranges: t.describeRanges()}
	d.Keys = t.keyUsage(ctx, d.Bytes())
	return d, nil
}

// AlterTopic changes the settings that are named. A changed fsync policy
// applies from the next segment, which is opened at once.
//
// A higher number of partitions adds them, and raises the size limits that are not named in proportion. After an error, the topic
// may have some of the new partitions, and the same request continues.
func (a *Admin) AlterTopic(ctx context.Context, name string, changes map[string]string) (TopicInfo, error) {
	if len(changes) == 0 {
		return TopicInfo{}, status.New(status.InvalidArgument, "no settings to change were specified")
	}
	return a.alter(ctx, name, func(s catalog.Settings) (catalog.Settings, error) { return s.Altered(changes) })
}

// UpdateTopic is like AlterTopic for changes that depend on the current settings. It may call changes several times.
func (a *Admin) UpdateTopic(ctx context.Context, name string, changes func(catalog.Settings) (map[string]string, error)) (TopicInfo, error) {
	t, err := a.b.Lookup(name)
	if err == nil {
		// Stale settings could make a change look unnecessary, and then no command would detect the conflict.
		err = a.b.control.BarrierOf(ctx, t.name)
	}
	if err != nil {
		return TopicInfo{}, err
	}
	t.Refresh()
	return a.alter(ctx, name, func(s catalog.Settings) (catalog.Settings, error) {
		values, err := changes(s)
		if err != nil {
			return s, err
		}
		return s.With(values)
	})
}

// alter replaces a topic's settings with the result of change.
func (a *Admin) alter(ctx context.Context, name string, change func(catalog.Settings) (catalog.Settings, error)) (TopicInfo, error) {
	// The command conflicts if the topic changes after it was read. Read it again and retry.
	const attempts = 10
	grown := false
	for range attempts {
		t, err := a.b.Lookup(name)
		if err != nil {
			return TopicInfo{}, err
		}
		info := t.Info()
		settings, err := change(info.Settings)
		if err == nil {
			err = a.validateChange(info, settings)
		}
		if err != nil {
			return TopicInfo{}, err
		}
		if grown { // a concurrent request may have added more
			settings.Partitions = max(settings.Partitions, info.Settings.Partitions)
		}
		if info.Partitioned() && settings.Partitions > info.Settings.Partitions {
			// Growth scales the size limits, so another round restores those that the request has named.
			err = a.replaceAndGrow(ctx, t, info, settings)
			grown = err == nil
		} else if err = a.replaceSettings(ctx, t, info, settings); err == nil {
			return t.describe(), nil
		}
		if err != nil && !errors.Is(err, catalog.ErrConflict) {
			return TopicInfo{}, err
		}
		t.Refresh()
	}
	return TopicInfo{}, status.New(status.Overloaded, "too many concurrent changes to topic %q", name)
}

func (a *Admin) validateChange(info *catalog.Topic, settings catalog.Settings) error {
	if err := a.validateSettings(info.Type, settings); err != nil || settings.Replicas == info.Settings.Replicas {
		return err
	}
	return a.validateReplicas(settings.Replicas)
}

// replaceAndGrow is replaceSettings for a higher number of partitions. It adds them last, since that cannot be undone if the
// catalog rejects another setting.
func (a *Admin) replaceAndGrow(ctx context.Context, t *Topic, info *catalog.Topic, settings catalog.Settings) error {
	if err := a.enableGrowth(ctx); err != nil {
		return err
	}
	others := settings
	others.Partitions = info.Settings.Partitions
	if err := a.replaceSettings(ctx, t, info, others); err != nil {
		return err
	}
	return t.grow(ctx, settings.Partitions)
}

// replaceSettings stores the settings of a topic, on condition that they have not changed since info.
func (a *Admin) replaceSettings(ctx context.Context, t *Topic, info *catalog.Topic, settings catalog.Settings) error {
	if settings == info.Settings {
		return nil
	}
	if err := a.pinPartitions(ctx, settings); err != nil {
		return err
	}
	_, err := a.b.Propose(ctx, catalog.AlterTopic{Topic: info.ID, Version: info.Version, Token: ident.NewIncarnation(), Settings: settings})
	if err == nil {
		t.onTopicChanged()
	}
	return err
}

// DeleteTopic deletes a topic and all its records.
func (a *Admin) DeleteTopic(ctx context.Context, name string) error {
	b := a.b
	t, err := b.Lookup(name)
	if err != nil {
		return err
	}
	cmd := catalog.DeleteTopic{Topic: t.id, Deleted: b.clock.Timestamp(), TombstoneSeconds: uint32(catalog.TombstoneLifetime.Seconds())}
	if _, err := b.Propose(ctx, cmd); err != nil {
		return err
	}
	b.markDeleted(t)
	return nil
}
