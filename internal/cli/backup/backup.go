// Package backup connects package archive to a cluster's client: it backs up a cluster through the native protocol,
// and restores single topics into a running cluster.
package backup

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/status"
)

// Dir is a directory, or a prefix in a bucket, that holds the backups of one cluster.
type Dir struct{ *archive.Repository }

// NewDir returns the backup directory at path, which need not exist yet.
func NewDir(fsys vfs.FS, path string) *Dir { return &Dir{archive.InDirectory(fsys, path)} }

// InBucket returns the backups under a bucket's prefix.
func InBucket(bucket objstore.Bucket) *Dir { return &Dir{archive.InBucket(bucket)} }

// Source is the cluster to back up. client.Admin implements it.
type Source interface {
	BackupCatalog(ctx context.Context, topic, after string) (client.BackupCatalog, error)
	BackupCut(ctx context.Context, previous *client.BackupCut) (client.BackupCut, error)
	BackupRecords(ctx context.Context, p client.BackupPart) (client.BackupRecords, error)
	BackupAccess(ctx context.Context, after string) (page []byte, next string, err error)
}

// Create takes a backup, copying only the data that the repository does not have yet.
func (d *Dir) Create(ctx context.Context, from Source, cfg archive.Config) (archive.Created, error) {
	return d.Repository.Create(ctx, remote{from}, cfg)
}

// remote adapts a Source to archive.Source.
type remote struct{ Source }

// Catalog implements archive.Source.
func (r remote) Catalog(ctx context.Context, topic string) (*catalog.State, []byte, error) {
	var topics []*catalog.Topic
	for after := ""; ; {
		answer, err := r.BackupCatalog(ctx, topic, after)
		if err != nil {
			return nil, nil, err
		}
		state, err := archive.LoadState(answer.Chunks)
		if err != nil {
			return nil, nil, err
		}
		topics = slices.AppendSeq(topics, state.After(catalog.Name{}))
		if after = answer.More; after == "" {
			return state.Excerpt(topics), answer.Store, nil
		}
	}
}

// Records implements archive.Source.
func (r remote) Records(ctx context.Context, q archive.Span) (logreader.RawChunk, error) {
	answer, err := r.BackupRecords(ctx, client.BackupPart{
		Topic: q.Topic[:], Log: uint64(q.Range), File: uint64(q.Segment), From: uint64(q.From), End: uint64(q.End), FollowsRewrites: true,
	})
	return logreader.RawChunk{Gone: answer.Gone, End: ident.Offset(answer.End), Batches: answer.Batches, Lost: answer.Lost}, err
}

// Access implements archive.Source.
func (r remote) Access(ctx context.Context) (*acl.Export, error) {
	export := &acl.Export{}
	for after := ""; ; {
		encoded, next, err := r.BackupAccess(ctx, after)
		if after == "" && status.CodeOf(err) == status.NotSupported {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		var page acl.ExportPage
		if err := json.Unmarshal(encoded, &page); err != nil {
			return nil, status.New(status.ProtocolViolation, "read the broker's tenants and identities: %w", err)
		}
		if export.Pages = append(export.Pages, page); page.KeyID != export.KeyID() {
			return nil, status.New(status.ConditionFailed, "the backup key changed during the backup: run the command again")
		}
		if next == "" {
			return export, nil
		}
		if next <= after {
			return nil, status.New(status.ProtocolViolation, "cannot export tenants and identities: the broker's next page does not advance past entry %q", after)
		}
		after = next
	}
}
