package kafkaimport

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/server/kafka"
	"github.com/quirelog/quire/status"
)

// Config describes the import of one topic.
type Config struct {
	Source *Source
	Client *client.Client
	// Topic is the name at the source, and Into the name in Quire.
	Topic, Into string
	// Elastic makes the destination a topic without partitions.
	Elastic bool
	// Renumber gives the records of a new copy offsets from 0 without gaps, instead of the source's.
	Renumber bool
	// SkipDeleted continues after offsets that the source deleted before they were copied.
	SkipDeleted bool
	// AllowOtherWriters continues although the destination has records from elsewhere.
	AllowOtherWriters bool
	// AcceptLoss continues although the destination has lost records, or has a retention that will delete some.
	AcceptLoss bool
	// Groups names the groups that will be imported. A report of lost records also covers all others that the source lists.
	Groups []string
	// Rejects receives the records that Quire cannot store. If it is nil, the first one stops the import.
	Rejects *RejectFile
	// Warn reports something that the user should know, and Progress reports the status after each fetch.
	Warn     func(format string, args ...any)
	Progress func(Status)
	// GroupProgress reports, many times a second, how far the import of a group is.
	GroupProgress func(line string)
	// MarkBytes is the distance between marks. The default is 256 MiB.
	MarkBytes uint64
}

// Status is the progress of an import. Its JSON keys are stable.
type Status struct {
	Topic      string `json:"topic"`
	Into       string `json:"into"`
	Partitions int    `json:"partitions"`
	// Copied counts the records that this run has stored, and Total those of all runs.
	Copied uint64 `json:"copied"`
	Total  uint64 `json:"total"`
	// Rejected counts the records that this run has put in the reject file, and Deleted the offsets that it has skipped.
	Rejected uint64 `json:"rejected"`
	Deleted  int64  `json:"deleted"`
	// Lost counts the records that retention, a trim or a crash has removed from the copy, during any run or between runs.
	Lost uint64 `json:"lost"`
	// Remaining counts the offsets up to the source's end, as last seen. It includes those that open transactions hold back.
	Remaining int64 `json:"remaining"`
}

// Import is a run of one topic's import. It is not safe for concurrent use, and cannot be used after an error.
type Import struct {
	cfg           Config
	source        *sourceTopic
	topic         client.Topic
	state         *checkpoint
	store         *store
	writer        writer
	maxValueBytes int
	tombstones    tombstoneRetention
	// sourceRetention is nil if the source's configs are unknown.
	sourceRetention *retention
	// described is the destination as it was last verified.
	described    client.TopicDescription
	lossReported bool
	// offsets is nil before the first catch-up. It was last rewound when the source had had that many interruptions.
	offsets       fetchOffsets
	interruptions uint64
	// savedCaughtUp is the last CaughtUp that this run has saved for its own sake.
	savedCaughtUp time.Time
	// before is the number of records that earlier runs have stored.
	before   uint64
	rejected uint64
	deleted  int64
}

// Open creates the destination if necessary, and takes the import over from any earlier run.
func Open(ctx context.Context, cfg Config) (*Import, error) {
	cfg.MarkBytes = cmp.Or(cfg.MarkBytes, 256<<20)
	im := &Import{cfg: cfg}
	if err := im.open(ctx); err != nil {
		im.Close()
		return nil, im.explain(err)
	}
	return im, nil
}

func (im *Import) explain(err error) error {
	if err == nil {
		return nil
	}
	if status.CodeOf(err) == status.ProducerFenced {
		err = errTakenOver // only another run has the producer's name
	}
	return fmt.Errorf("import into %q: %w", im.cfg.Into, err)
}

// Close abandons any writes in flight.
func (im *Import) Close() {
	if im.writer != nil {
		im.writer.close()
		im.writer = nil
	}
}

func (im *Import) open(ctx context.Context) (err error) {
	if im.source, err = im.cfg.Source.describe(ctx, im.cfg.Topic); err != nil {
		return err
	}
	if err := im.fitOlderCluster(ctx); err != nil {
		return err
	}
	if im.topic, err = im.openTopic(ctx); err != nil {
		return err
	}
	if im.store, err = openStore(ctx, im.cfg.Client, im.topic.ID); err != nil {
		return err
	}
	if err := im.takeOver(ctx); err != nil {
		return err
	}
	if err := im.openWriter(ctx); err != nil {
		return err
	}
	err = im.readBack(ctx)
	im.before = im.state.copied()
	return err
}

// takeOver loads the checkpoint and saves it again, which stops any other run. A busy one may save in between.
func (im *Import) takeOver(ctx context.Context) (err error) {
	const attempts = 20
	for range attempts {
		if im.state, err = im.store.load(ctx); err != nil {
			return err
		}
		if err := im.checkPartitions(); err != nil {
			return err
		}
		if im.state == nil {
			err = im.begin(ctx)
		} else {
			_, err = im.state.reconcile(im.source.identity, im.source.bounds, im.cfg.Elastic)
		}
		if err == nil {
			im.state.Run = rand.Text()
			err = im.store.save(ctx, im.state)
		}
		if !errors.Is(err, errTakenOver) {
			break
		}
	}
	return err
}

// partitionsOf returns the number of a topic's partitions, which is 0 if it is elastic.
func partitionsOf(t client.Topic) int {
	n, _ := strconv.Atoi(t.Settings["partitions"])
	return n
}

// checkPartitions returns an error if the destination's partitions do not suit the source or the options.
func (im *Import) checkPartitions() error {
	kept := im.state != nil && im.state.keepsOffsets()
	switch have, want := partitionsOf(im.topic), len(im.source.bounds); {
	case kept && im.cfg.Renumber:
		return conflict("it has the source's offsets, which --renumber excludes")
	case !kept && !im.cfg.Elastic && have != want:
		return conflict("it has %d partitions, and the source has %d", have, want)
	}
	return nil
}

func (im *Import) openWriter(ctx context.Context) error {
	if !im.cfg.Elastic {
		im.writer = newPartitionWriter(im.cfg.Client, im.topic)
		return nil
	}
	w, err := openElasticWriter(ctx, im.cfg.Client, im.topic.Name)
	if err == nil {
		im.writer = w
	}
	return err
}

// openTopic returns the destination, after creating it or checking that it fits.
func (im *Import) openTopic(ctx context.Context) (client.Topic, error) {
	// An existing destination can do without the configs, which a source may not provide.
	configs, unknown := im.cfg.Source.configs(ctx, im.cfg.Topic)
	if status.CodeOf(unknown) == status.Unavailable {
		return client.Topic{}, unknown
	}
	im.tombstones = tombstoneRetentionOf(configs)
	settings, limits, err := kafka.ImportedSettings(configs, len(im.source.bounds), im.cfg.keepsOffsets())
	if err != nil {
		unknown = status.New(status.NotSupported, "create the topic yourself, because its configs cannot be translated: %w", err)
	} else if unknown == nil {
		im.sourceRetention = new(retentionOf(limits))
	}
	described, err := im.cfg.Client.Admin().DescribeTopic(ctx, im.cfg.Into)
	topic := described.Topic
	if status.CodeOf(err) == status.TopicNotFound {
		if status.CodeOf(unknown) == status.NotPermitted {
			im.cfg.Warn("topic %s will keep every record, because its retention is unknown: %v", im.cfg.Into, unknown)
		} else if unknown != nil {
			return topic, unknown
		}
		topic, err = im.createTopic(ctx, configs, settings)
	}
	if err != nil {
		return topic, err
	}
	topic.Name = im.cfg.Into
	switch partitions := partitionsOf(topic); {
	case topic.Type != client.TopicLog:
		return topic, conflict("it is a %s, not a log", topic.Type)
	case im.cfg.Elastic && partitions > 0:
		return topic, conflict("it has partitions, which --elastic excludes")
	case !im.cfg.Elastic && partitions == 0:
		return topic, conflict("it has no partitions, which needs --elastic")
	}
	limit, err := catalog.ParseSize(topic.Settings["max-value-bytes"])
	im.maxValueBytes = int(limit)
	return topic, err
}

func (im *Import) createTopic(ctx context.Context, configs map[string]*string, settings map[string]string) (client.Topic, error) {
	if policy := configs["cleanup.policy"]; policy != nil && *policy == "compact" && !im.cfg.keepsOffsets() {
		im.cfg.Warn("topic %s is compacted at the source, but this copy keeps every record: it grows, and tombstones erase nothing", im.cfg.Into)
	}
	if !im.cfg.Elastic {
		settings["partitions"] = strconv.Itoa(len(im.source.bounds))
	}
	admin, cfg := im.cfg.Client.Admin(), client.TopicConfig{Settings: settings}
	if !im.cfg.keepsOffsets() {
		return admin.CreateTopic(ctx, im.cfg.Into, cfg)
	}
	var layout client.RestoreLayout
	for _, b := range im.source.bounds {
		layout.Offsets = append(layout.Offsets, uint64(b.start))
	}
	return admin.CreateRestoredTopicWithLayout(ctx, im.cfg.Into, cfg, layout)
}

// begin makes the first checkpoint, which starts at the oldest records of the source.
func (im *Import) begin(ctx context.Context) error {
	im.state = &checkpoint{Version: renumberedVersion, Source: im.source.identity, CaughtUp: time.Now()}
	for _, b := range im.source.bounds {
		im.state.Partitions = append(im.state.Partitions, progress{Next: b.start, Last: lastRecord{End: b.start}})
	}
	for from := client.FromStart(); ; from = client.FromCursor(im.state.Cursor) {
		page, err := im.cfg.Client.Fetch(ctx, im.cfg.Into, from, client.FetchMaxRecords(1))
		if err != nil {
			return err
		}
		if len(page.Records) > 0 {
			return conflict("it has records, and %s has no import to continue", StateTopic)
		}
		if im.state.Cursor = page.Cursor; page.AtEnd {
			break
		}
	}
	if im.cfg.keepsOffsets() {
		if err := im.beginAtSourceOffsets(ctx); err != nil {
			return err
		}
	}
	return im.store.addMark(ctx, im.state)
}

// readBack reads the destination to its end.
func (im *Import) readBack(ctx context.Context) error {
	for {
		page, err := im.cfg.Client.Fetch(ctx, im.cfg.Into, client.FromCursor(im.state.Cursor), client.FetchMaxBytes(roundBytes))
		if err != nil {
			return fmt.Errorf("read the records back: %w", err)
		}
		if page.Gap != nil {
			im.state.noteForeign(max(page.Gap.Records, 1))
			im.state.Lost += max(page.Gap.Records, 1)
		}
		for i := range page.Records {
			im.state.observe(&page.Records[i])
		}
		if im.state.Cursor = page.Cursor; page.AtEnd {
			return nil
		}
	}
}

// Status returns the progress so far.
func (im *Import) Status() Status {
	s := Status{
		Topic: im.cfg.Topic, Into: im.cfg.Into, Partitions: len(im.state.Partitions), Total: im.state.copied(),
		Rejected: im.rejected, Deleted: im.deleted, Lost: im.state.Lost,
	}
	s.Copied = s.Total - im.before
	for i := range min(len(im.source.bounds), s.Partitions) {
		s.Remaining += max(im.source.bounds[i].end-im.state.Partitions[i].Next, 0)
	}
	return s
}
