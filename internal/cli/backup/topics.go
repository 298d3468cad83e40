package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/pacer"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// TopicTarget specifies the topics to restore into a running cluster.
type TopicTarget struct {
	// Client is connected to the target cluster.
	Client *client.Client
	// Backup is the name of the backup. Default: the newest.
	Backup string
	// Topic selects a single topic, and As optionally renames it. If Topic is empty, all topics that the
	// cluster lacks are restored.
	Topic, As string
	// Rate limits writes, in bytes per second. 0 means unlimited.
	Rate int64
	// Scratch is the directory for the temporary broker that restores caches, counters, groups and queues. Default: the
	// system's temporary directory.
	Scratch string
	// ScratchFS, if not nil, holds that broker's data instead.
	ScratchFS vfs.FS
	// Progress, if not nil, is called with the bytes restored so far and the total.
	Progress func(done, all uint64)
}

// Copy is the result of restoring one topic.
type Copy struct {
	Topic, As, Type string
	// There reports that the topic already existed in the cluster and was left unchanged.
	There bool
	// Records is the number of restored records of a log, or keys of a cache or counter.
	Records uint64
	// Later lists the topic settings that were relaxed because the cluster has too few nodes or zones, or is too old. The
	// operator must set them again.
	Later []archive.Setting
	// Streams counts the Durable Streams, which have new offsets. IncompleteStreams names the ones for which the backup
	// lacks records.
	Streams           int
	IncompleteStreams []string
	// Shifted lists the partitions whose records have lower offsets than in the backup, because the cluster is too old to skip any.
	Shifted []int
	// Readers lists the restored queues and groups. Warnings describes, for the operator, each that differs from the backup.
	Readers  []RestoredReader
	Warnings []string
}

// RestoredReader is a restored "queue", "group" or "Kafka group".
type RestoredReader struct {
	Kind, Name string
	Paused     bool
}

// Copies is the result of RestoreTopics.
type Copies struct {
	Topics []Copy
	// Deleted lists the incomplete topics of an earlier RestoreTopics call that were deleted.
	Deleted []string
}

// RestoreTopics creates topics in a running cluster and writes the backup's data to them. A topic that cannot
// be completed is deleted. After an error, done lists the topics that were completed.
func (d *Dir) RestoreTopics(ctx context.Context, to TopicTarget) (done Copies, err error) {
	a, state, err := d.Load(ctx, to.Backup)
	if err != nil {
		return done, err
	}
	to.Backup = a.Name
	var topics []*catalog.Topic
	for t := range state.After(catalog.Name{}) {
		if !t.Name.IsInternal() && (to.Topic == "" || t.Name.Short() == to.Topic || t.Name.String() == to.Topic) {
			topics = append(topics, t)
		}
	}
	if len(topics) == 0 && to.Topic != "" {
		return done, status.New(status.TopicNotFound, "the backup has no topic %q", to.Topic)
	}
	r := &topicRestore{Dir: d, to: to, about: &a}
	if r.pending, err = d.LockPendingTopics(ctx); err != nil {
		return done, err
	}
	defer r.pending.Close()
	if done.Deleted, err = deleteIncomplete(ctx, to.Client, r.pending); err != nil {
		return done, err
	}
	r.withReaders = sync.OnceValues(func() (map[ident.TopicID]bool, error) { return r.topicsWithReaders(ctx, state, topics) })
	r.pace = pacer.New(to.Rate, time.Second)
	for _, t := range topics {
		r.all += topicBytes(t)
	}
	for _, t := range topics {
		c, err := r.restoreTopic(ctx, t)
		if err != nil {
			return done, fmt.Errorf("topic %s: %w", t.Name.Short(), err)
		}
		done.Topics = append(done.Topics, c)
	}
	return done, nil
}

func topicBytes(t *catalog.Topic) (n uint64) {
	for _, r := range t.Ranges {
		for i := range r.Segments {
			n += r.Segments[i].Bytes
		}
	}
	return n
}

// topicRestore holds the state of one call to RestoreTopics.
type topicRestore struct {
	*Dir
	to      TopicTarget
	about   *archive.Summary
	pending *archive.PendingTopics
	pace    *pacer.Pacer
	done    uint64
	all     uint64
	// level is known only while a partitioned topic is restored.
	level feature.Level
	// withReaders caches topicsWithReaders.
	withReaders func() (map[ident.TopicID]bool, error)
}

// restoreTopic creates and fills one topic.
func (r *topicRestore) restoreTopic(ctx context.Context, t *catalog.Topic) (c Copy, err error) {
	c = Copy{Topic: t.Name.Short(), As: t.Name.Short(), Type: t.Type.String()}
	if r.to.As != "" {
		c.As = r.to.As
	}
	if t, err = r.adaptToLevel(ctx, t, &c); err != nil {
		return c, err
	}
	made, err := r.create(ctx, t, &c)
	if status.CodeOf(err) == status.TopicExists && r.to.Topic == "" {
		c.There, c.Later = true, nil
		r.progress(topicBytes(t))
		return c, nil
	}
	if err != nil {
		return c, err
	}
	if err = r.pending.Begin(ctx, made.ID); err == nil {
		err = r.applyTiering(ctx, t, &c)
	}
	if err == nil {
		err = r.complete(ctx, t, made, &c)
	}
	if err != nil {
		return c, errors.Join(err, r.discard(ctx, made))
	}
	// Remove the topic's pending marker even if ctx is canceled. Otherwise the next restore would delete the complete
	// topic as incomplete.
	return c, r.pending.End(context.WithoutCancel(ctx), made.ID)
}

// complete gives a new topic its records, its readers and its final settings.
func (r *topicRestore) complete(ctx context.Context, t *catalog.Topic, made client.Topic, c *Copy) error {
	readers := r.holdReaders(ctx, t, c)
	defer readers.from.close()
	if err := r.fill(ctx, t, readers.from, c); err != nil {
		return err
	}
	readers.position(ctx)
	if err := r.applyFinalSettings(ctx, t, made); err != nil {
		return err
	}
	readers.release(ctx)
	return nil
}

// fill copies the records of t. unpacked is nil unless a scratch broker has t already.
func (r *topicRestore) fill(ctx context.Context, t *catalog.Topic, unpacked *scratchBroker, c *Copy) (err error) {
	if t.Type != catalog.Log {
		c.Records, err = r.restoreKeys(ctx, t, c.As)
		return err
	}
	if t.Partitioned() {
		return r.restorePartitions(ctx, t, unpacked, c)
	}
	streams, err := r.indexStreams(ctx, t)
	if err != nil {
		return err
	}
	if c.Records, err = r.restoreLog(ctx, t, c.As, streams); err != nil {
		return err
	}
	c.Streams = len(streams.durable)
	c.IncompleteStreams, err = streams.relocate(ctx, r.to.Client, c.As)
	return err
}

// discard deletes an incomplete topic, even if ctx is canceled.
func (r *topicRestore) discard(ctx context.Context, made client.Topic) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	if err := r.to.Client.Admin().DeleteTopic(ctx, made.Name); err != nil {
		return fmt.Errorf("topic %s is incomplete and has to be deleted: %w", made.Name, err)
	}
	return r.pending.End(ctx, made.ID)
}

// temporarySettings apply to a topic while it is being restored. Deduplication is off because a message ID may
// occur in the log more than once, and the value size limit is raised because old values may exceed the current
// one. Retention is off because Durable Streams are read back afterwards.
var temporarySettings = map[string]string{"duplicate-window": "0", "retention-bytes": "0", "retention-age": "0", "max-value-bytes": fmt.Sprint(record.MaxValueBound)}

// compactionSettings apply to a partitioned topic only once it is complete, because it may have records without a key from before it
// was compacted.
var compactionSettings = []string{"compact", "compact-after", "compact-percent", "compact-within", "tombstone-age"}

// tieringSettings lists the topic settings that require a cluster with a bucket.
var tieringSettings = []string{"local-age", "local-bytes"}

// applyTiering copies the local-age and local-bytes settings of t to the restored topic, so that the restore does not
// need disk space for the whole topic. If the cluster has no bucket, it adds the settings to c.Later instead.
func (r *topicRestore) applyTiering(ctx context.Context, t *catalog.Topic, c *Copy) error {
	limits := nonDefaultSettings(t.Settings)
	if maps.DeleteFunc(limits, func(name, _ string) bool { return !slices.Contains(tieringSettings, name) }); len(limits) == 0 {
		return nil
	}
	_, err := r.to.Client.Admin().AlterTopic(ctx, c.As, limits)
	if status.CodeOf(err) != status.NotSupported {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(limits)) {
		c.Later = append(c.Later, archive.Setting{Topic: c.As, Name: name, Value: limits[name]})
	}
	return nil
}

// create creates the target topic. Settings that the cluster cannot satisfy are relaxed and added to c.Later.
func (r *topicRestore) create(ctx context.Context, t *catalog.Topic, c *Copy) (client.Topic, error) {
	settings := nonDefaultSettings(t.Settings)
	for name, value := range temporarySettings {
		if name != "duplicate-window" || t.Type == catalog.Log {
			settings[name] = value
		}
	}
	for _, name := range tieringSettings { // see applyTiering
		delete(settings, name)
	}
	if t.Settings.Compact {
		maps.DeleteFunc(settings, func(name, _ string) bool { return slices.Contains(compactionSettings, name) })
	}
	if t.Settings.KafkaConfigs != "" {
		settings["compact"] = "false" // a stored cleanup.policy of compact is rejected unless the setting is named
	}
	layout := layoutOf(t)
	if err := r.checkLayout(t, layout); err != nil {
		return client.Topic{}, err
	}
	if t.Partitioned() {
		settings["partitions"] = fmt.Sprint(len(layout.Hashes))
	}
	for {
		made, err := r.to.Client.Admin().CreateRestoredTopicWithLayout(ctx, c.As, client.TopicConfig{Type: t.Type.String(), Settings: settings}, layout)
		if status.CodeOf(err) == status.TopicExists {
			made, err = r.adoptEmpty(ctx, t, c.As, settings, err)
		}
		switch code := status.CodeOf(err); {
		case code == status.NotSupported && settings["replicas"] != "":
			c.Later = append(c.Later, archive.Setting{Topic: c.As, Name: "replicas", Value: settings["replicas"]})
			delete(settings, "replicas")
		case code == status.TooFewZones && settings["spread-mode"] == "":
			c.Later = append(c.Later, archive.Setting{Topic: c.As, Name: "spread-mode", Value: "hard"})
			settings["spread-mode"] = "soft"
		default:
			return made, err
		}
	}
}

// redisTopics are created by every broker that serves Redis, as soon as it starts.
var redisTopics = []string{api.RedisStringTopic, api.RedisStreamTopic, api.RedisMessageTopic}

// adoptEmpty applies the settings to an existing Redis topic that has no records, so that the backup can be
// restored into it. For any other topic it returns the "already exists" error that the caller passed in.
func (r *topicRestore) adoptEmpty(ctx context.Context, t *catalog.Topic, name string, settings map[string]string, exists error) (client.Topic, error) {
	if !slices.Contains(redisTopics, name) {
		return client.Topic{}, exists
	}
	c := r.to.Client
	there, err := c.Admin().DescribeTopic(ctx, name)
	if err != nil {
		return client.Topic{}, err
	}
	first, err := c.Fetch(ctx, name, client.FromStart(), client.FetchMaxRecords(1))
	if err != nil {
		return client.Topic{}, err
	}
	if len(first.Records) > 0 || !first.AtEnd || there.Type != t.Type.String() {
		return client.Topic{}, exists
	}
	changes := maps.Clone(settings)
	maps.DeleteFunc(changes, func(name, value string) bool { return there.Settings[name] == value })
	if changes["kafka-configs"] != "" {
		changes["compact"] = settings["compact"]
	}
	if len(changes) == 0 {
		return there.Topic, nil
	}
	return c.Admin().AlterTopic(ctx, name, changes)
}

// nonDefaultSettings returns the settings in s that differ from the defaults.
func nonDefaultSettings(s catalog.Settings) map[string]string {
	values, usual := s.Values(), catalog.DefaultSettings().Values()
	maps.DeleteFunc(values, func(name, value string) bool { return usual[name] == value })
	return values
}

// applyFinalSettings replaces the temporary settings with the topic's own.
func (r *topicRestore) applyFinalSettings(ctx context.Context, t *catalog.Topic, made client.Topic) error {
	changes, own := map[string]string{}, t.Settings.Values()
	for name := range temporarySettings {
		if made.Settings[name] != own[name] {
			changes[name] = own[name]
		}
	}
	if t.Settings.Compact {
		for _, name := range compactionSettings { // all of them, or a stored Kafka config would replace a default
			changes[name] = own[name]
		}
	}
	if len(changes) == 0 {
		return nil
	}
	_, err := r.to.Client.Admin().AlterTopic(ctx, made.Name, changes)
	return err
}

func (r *topicRestore) progress(bytes uint64) {
	if r.done += bytes; r.to.Progress != nil {
		r.to.Progress(r.done, r.all)
	}
}

// restoreLog appends the records of t to the target topic, and returns their number.
func (r *topicRestore) restoreLog(ctx context.Context, t *catalog.Topic, as string, streams *streamIndex) (records uint64, err error) {
	p := r.to.Client.NewProducer(as)
	var failed firstError // later errors are consequences of the first
	for b, err := range r.Records(ctx, r.about, t) {
		failed.set(err)
		for failed.get() == nil && b.Next() {
			rec := streams.copy(b.Record().Shared(), keyindex.VersionOf(b.Header(), b.Record()))
			failed.set(p.Send(ctx, rec, failed.set))
			records++
		}
		if failed.get() != nil {
			break
		}
		size := b.Header().Size
		r.progress(uint64(size))
		failed.set(b.Err())
		failed.set(r.pace.Wait(ctx, int(size)))
	}
	failed.set(p.Close(ctx))
	return records, failed.get()
}

// firstError stores the first non-nil error. It is safe for concurrent use.
type firstError struct {
	mu  sync.Mutex
	err error
}

func (f *firstError) set(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil {
		f.err = err
	}
}

func (f *firstError) get() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}
