package kafkaimport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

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
	// SkipDeleted continues after offsets that the source deleted before they were copied.
	SkipDeleted bool
	// AllowOtherWriters continues although the destination has records from elsewhere.
	AllowOtherWriters bool
	// Rejects receives the records that Quire cannot store. If it is nil, the first one stops the import.
	Rejects *RejectFile
	// Warn reports something that the user should know, and Progress reports the status after each fetch.
	Warn     func(format string, args ...any)
	Progress func(Status)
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
	return fmt.Errorf("import into %q: %w", im.cfg.Into, err)
}

// Close abandons any writes in flight.
func (im *Import) Close() {
	if im.writer != nil {
		im.writer.close()
	}
}

func (im *Import) open(ctx context.Context) (err error) {
	if im.source, err = im.cfg.Source.describe(ctx, im.cfg.Topic); err != nil {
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
		if im.state == nil {
			err = im.begin(ctx)
		} else {
			_, err = im.state.reconcile(im.source.identity, im.source.bounds, im.cfg.Elastic)
		}
		if err == nil {
			err = im.store.save(ctx, im.state)
		}
		if !errors.Is(err, errTakenOver) {
			break
		}
	}
	return err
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
	described, err := im.cfg.Client.Admin().DescribeTopic(ctx, im.cfg.Into)
	topic := described.Topic
	if status.CodeOf(err) == status.TopicNotFound {
		topic, err = im.createTopic(ctx)
	}
	if err != nil {
		return topic, err
	}
	topic.Name = im.cfg.Into
	partitions, _ := strconv.Atoi(topic.Settings["partitions"]) // 0 for an elastic topic
	switch want := len(im.source.bounds); {
	case topic.Type != client.TopicLog:
		return topic, conflict("it is a %s, not a log", topic.Type)
	case im.cfg.Elastic && partitions > 0:
		return topic, conflict("it has partitions, which --elastic excludes")
	case !im.cfg.Elastic && partitions == 0:
		return topic, conflict("it has no partitions, which needs --elastic")
	case !im.cfg.Elastic && partitions != want:
		return topic, conflict("it has %d partitions, and the source has %d", partitions, want)
	}
	limit, err := catalog.ParseSize(topic.Settings["max-value-bytes"])
	im.maxValueBytes = int(limit)
	return topic, err
}

func (im *Import) createTopic(ctx context.Context) (client.Topic, error) {
	configs, err := im.cfg.Source.configs(ctx, im.cfg.Topic)
	if status.CodeOf(err) == status.NotPermitted {
		im.cfg.Warn("topic %s will keep every record, because its retention is unknown: %v", im.cfg.Into, err)
	} else if err != nil {
		return client.Topic{}, err
	}
	if policy := configs["cleanup.policy"]; policy != nil && *policy == "compact" {
		im.cfg.Warn("topic %s is compacted at the source, but Quire keeps every record: it grows, and tombstones erase nothing", im.cfg.Into)
	}
	settings, err := kafka.ImportedSettings(configs, len(im.source.bounds))
	if err != nil {
		return client.Topic{}, status.New(status.NotSupported, "create the topic yourself, because its configs cannot be translated: %w", err)
	}
	if !im.cfg.Elastic {
		settings["partitions"] = strconv.Itoa(len(im.source.bounds))
	}
	return im.cfg.Client.Admin().CreateTopic(ctx, im.cfg.Into, client.TopicConfig{Settings: settings})
}

// begin makes the first checkpoint, which starts at the oldest records of the source.
func (im *Import) begin(ctx context.Context) error {
	im.state = &checkpoint{Version: checkpointVersion, Source: im.source.identity}
	for _, b := range im.source.bounds {
		im.state.Partitions = append(im.state.Partitions, progress{Next: b.start})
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
			return im.store.addMark(ctx, im.state)
		}
	}
}

// readBack reads the destination to its end.
func (im *Import) readBack(ctx context.Context) error {
	for {
		page, err := im.cfg.Client.Fetch(ctx, im.cfg.Into, client.FromCursor(im.state.Cursor), client.FetchMaxBytes(roundBytes))
		if err != nil {
			return fmt.Errorf("read the records back: %w", err)
		}
		if page.Gap != nil {
			im.state.Foreign += max(page.Gap.Records, 1)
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
		Rejected: im.rejected, Deleted: im.deleted,
	}
	s.Copied = s.Total - im.before
	for i := range min(len(im.source.bounds), s.Partitions) {
		s.Remaining += max(im.source.bounds[i].end-im.state.Partitions[i].Next, 0)
	}
	return s
}

// CatchUp copies at least the records that are committed at the source when it is called.
func (im *Import) CatchUp(ctx context.Context) error {
	err := im.catchUp(ctx)
	if errors.Is(err, errOutOfRange) {
		err = im.catchUp(ctx) // the new bounds show what has happened
	}
	return im.explain(err)
}

func (im *Import) catchUp(ctx context.Context) error {
	if err := im.refresh(ctx); err != nil {
		return err
	}
	for turn := 0; ; turn++ {
		im.cfg.Progress(im.Status())
		spans := im.state.behind(im.source.bounds)
		if len(spans) == 0 {
			return nil
		}
		list, err := im.cfg.Source.fetch(ctx, im.source, spans, turn)
		if err == nil {
			err = im.copy(ctx, list)
		}
		if err != nil {
			return err
		}
	}
}

// refresh reads the source's bounds, and deals with the offsets that it has deleted.
func (im *Import) refresh(ctx context.Context) error {
	source, err := im.cfg.Source.describe(ctx, im.cfg.Topic)
	if err != nil {
		return err
	}
	deleted, err := im.state.reconcile(source.identity, source.bounds, im.cfg.Elastic)
	if im.source = source; err != nil || len(deleted) == 0 {
		return err
	}
	for _, span := range deleted {
		what := fmt.Sprintf("the source deleted offsets %d to %d of partition %d before they were copied", span.from, span.to-1, span.partition)
		if !im.cfg.SkipDeleted {
			return status.New(status.ConditionFailed, "%s; raise its retention, and accept the loss with --skip-deleted", what)
		}
		im.cfg.Warn("topic %s: %s", im.cfg.Topic, what)
		im.state.advance(span.partition, span.to)
		im.deleted += span.to - span.from
	}
	return im.store.save(ctx, im.state)
}

// copy stores the records of a fetch and saves the checkpoint.
func (im *Import) copy(ctx context.Context, list []fetched) error {
	records, rejects, err := im.admit(list)
	if err != nil {
		return err
	}
	for len(records) > 0 {
		round := nextRound(records)
		if err := im.storeRound(ctx, round); err != nil {
			return err
		}
		records = records[len(round):]
	}
	if len(rejects) > 0 {
		if err := im.cfg.Rejects.add(im.cfg.Topic, rejects); err != nil {
			return err
		}
		im.rejected += uint64(len(rejects))
	}
	for _, f := range list {
		im.state.advance(f.partition, f.next)
	}
	if im.state.Bytes >= uint64(im.state.Marks)*im.cfg.MarkBytes {
		if err := im.store.addMark(ctx, im.state); err != nil {
			return err
		}
	}
	return im.store.save(ctx, im.state)
}

// admit converts the fetched records that are not stored yet, and separates those that exceed a limit.
func (im *Import) admit(list []fetched) (records []incoming, rejects []reject, err error) {
	for _, f := range list {
		for _, r := range f.records {
			in := convert(r, im.cfg.Elastic)
			switch err := checkLimits(&in.Record, im.maxValueBytes); {
			case im.state.has(in.origin):
			case err == nil:
				records = append(records, in)
			case im.cfg.Rejects != nil:
				rejects = append(rejects, reject{r, err})
			default:
				return nil, nil, unstorable(im.cfg.Topic, r, err)
			}
		}
	}
	return records, rejects, nil
}

func unstorable(topic string, r *kgo.Record, reason error) error {
	return status.New(status.RecordTooLarge, "cannot store the record at offset %d of partition %d of %q: %w; "+
		"--rejects FILE saves such records and continues", r.Offset, r.Partition, topic, reason)
}

// storeRound writes records until it has read all of them back. A second write is needed only if a batch of an earlier run has
// arrived in the meantime.
func (im *Import) storeRound(ctx context.Context, round []incoming) error {
	for len(round) > 0 {
		if im.state.Foreign > 0 && !im.cfg.AllowOtherWriters {
			return status.New(status.ConditionFailed, "the source has more records, but another writer has appended to the topic, or its "+
				"retention has deleted unverified records (%d); --allow-other-writers appends the rest after them", im.state.Foreign)
		}
		before := im.state.copied()
		if err := im.store.confirm(ctx); err != nil {
			return err
		}
		if err := im.writer.write(ctx, round, im.state); err != nil {
			return err
		}
		if err := im.readBack(ctx); err != nil {
			return err
		}
		if round = im.state.missing(round); len(round) > 0 && im.state.copied() == before {
			return conflict("the record at offset %d of partition %d was written, but cannot be read back", round[0].offset, round[0].partition)
		}
	}
	return nil
}
