package backups

import (
	"context"
	"iter"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// Source serves the requests of a backup. Clients reach it through a [Session]. It is safe for concurrent use.
type Source struct {
	cfg       Config
	askRelays AskRelaysFunc
}

// NewSource returns a Source.
func NewSource(cfg Config, askRelays AskRelaysFunc) *Source { return &Source{cfg, askRelays} }

const (
	// backupBytes is the approximate amount of segment or catalog data in one response.
	backupBytes = 4 << 20
	// catalogBytesPerSegment is the estimated size of a segment's catalog entry.
	catalogBytesPerSegment = 100
)

// BackupCatalog returns the catalog entry of one topic, or a page of the entries of all topics, for a backup. The
// last request of a backup only records its completion.
func (src *Source) BackupCatalog(ctx context.Context, q *quirev1.BackupCatalogRequest) (*quirev1.BackupCatalogResponse, error) {
	if q.Completed {
		return &quirev1.BackupCatalogResponse{}, src.cfg.Access.RecordBackup(ctx)
	}
	if q.PauseTransactionsMs != nil {
		return src.pauseTransactions(ctx, *q.PauseTransactionsMs)
	}
	name, err := catalog.Name{}, error(nil)
	if text := q.Topic + q.After; text != "" {
		if name, err = catalog.ParseInternalName(text); err != nil {
			return nil, err
		}
	}
	if q.Cut {
		return src.backupCut(ctx, q.CutId, name)
	}
	if err := src.cfg.Control.Barrier(ctx); err != nil {
		return nil, err
	}
	answer := &quirev1.BackupCatalogResponse{Store: src.cfg.Self[:]}
	var excerpt *catalog.State
	src.cfg.Control.View(func(s *catalog.Catalog) {
		var topics []*catalog.Topic
		if q.Topic != "" {
			if t, ok := s.Lookup(name); ok {
				topics = append(topics, t)
			}
		} else {
			topics, answer.More = catalogPage(s.After(name))
			if !q.TakesCuts { // such a client gets the stores with the directory; see Session
				topics = slices.DeleteFunc(topics, isStore)
			}
		}
		excerpt = s.Excerpt(topics)
	})
	answer.Chunks, err = packCatalog(excerpt)
	return answer, err
}

// catalogPage returns the first topics, as many as fit into one response. If there are more, it also returns the last one's name.
func catalogPage(all iter.Seq[*catalog.Topic]) (topics []*catalog.Topic, more string) {
	size := 0
	for t := range all {
		if size >= backupBytes {
			return topics, topics[len(topics)-1].Name.Short()
		}
		topics = append(topics, t)
		for _, r := range t.Ranges {
			size += (len(r.Segments) + 2) * catalogBytesPerSegment
		}
	}
	return topics, ""
}

// packCatalog encodes and compresses a catalog. A topic must fit into one response, and may have hundreds of thousands of
// segments.
func packCatalog(state *catalog.State) (chunks [][]byte, err error) {
	packer, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	for chunk := range state.Snapshot() {
		chunks = append(chunks, packer.EncodeAll(chunk, nil))
	}
	return chunks, nil
}

// BackupRecords reads part of a segment in its stored format, from a local or remote replica.
func (src *Source) BackupRecords(ctx context.Context, q *quirev1.BackupRecordsRequest) (*quirev1.BackupRecordsResponse, error) {
	var id ident.TopicID
	if len(q.Topic) != len(id) {
		return nil, status.New(status.InvalidArgument, "topic ID must be %d bytes, got %d", len(id), len(q.Topic))
	}
	copy(id[:], q.Topic)
	var info *catalog.Topic
	look := func(s *catalog.Catalog) { info, _ = s.Topic(id) }
	if src.cfg.Control.View(look); info == nil {
		if err := src.cfg.Control.Barrier(ctx); err != nil {
			return nil, err
		}
		src.cfg.Control.View(look)
	}
	if info == nil {
		return &quirev1.BackupRecordsResponse{Gone: true}, nil
	}
	t, err := src.cfg.Topics.LookupName(info.Name)
	if err != nil {
		return nil, err
	}
	if t.ID() != id { // the topic was deleted and recreated under the same name
		return &quirev1.BackupRecordsResponse{Gone: true}, nil
	}
	if q.End == 0 {
		if err := t.SyncRange(ctx, ident.RangeID(q.Log)); err != nil {
			return nil, err
		}
	}
	s, err := t.Log().Segments().ReadStored(ctx, ident.RangeID(q.Log), ident.SegmentID(q.File), ident.Offset(q.From), ident.Offset(q.End), backupBytes)
	// Compaction may have moved live Redis stream entries out of this segment and deleted it. An older client
	// would assume that a missing sealed segment had expired, and its backup would silently lack those entries.
	// A request without an end offset is safe: it is for an open segment, and every client restarts if that is
	// gone.
	if s.Gone && q.End > 0 && !q.FollowsRewrites && !t.Gone() && t.Info().RewritesStreams() {
		return nil, status.New(status.NotSupported, "entries of Redis streams were moved during the backup, and this version of "+
			"`quire backup` would miss them: run it again, or upgrade it to the version of the brokers")
	}
	// The same goes for a replaced segment. A client that takes cuts looks the cause up in the catalog.
	if r, ok := t.Info().Range(ident.RangeID(q.Log)); ok && s.Gone && q.End > 0 && !q.TakesCuts && r.Replaced(ident.Offset(q.From)) {
		return nil, status.New(status.NotSupported, "segments were replaced during the backup, and this version of "+
			"`quire backup` would miss their records: upgrade it to the version of the brokers")
	}
	return &quirev1.BackupRecordsResponse{Gone: s.Gone, End: uint64(s.End), Batches: s.Batches, Lost: s.Lost}, err
}
