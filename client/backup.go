package client

import (
	"context"

	"github.com/klauspost/compress/zstd"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// BackupCatalog is a page of topic metadata, in the format that `quire backup` reads.
type BackupCatalog struct {
	Chunks [][]byte
	// More is the topic name to pass to [Admin.BackupCatalog] to get the next page. It is empty on the last
	// page.
	More string
	// Store is the ID of the responding broker's data directory.
	Store []byte
}

// maxBackupChunk is the maximum size of a chunk after decompression.
const maxBackupChunk = 1 << 20

// BackupCatalog returns the metadata of one topic or, if topic is empty, of the topics whose names sort after
// the given name. Like [Admin.BackupRecords], it is intended for `quire backup`.
func (a *Admin) BackupCatalog(ctx context.Context, topic, after string) (BackupCatalog, error) {
	resp, err := a.backupCatalog(ctx, &quirev1.BackupCatalogRequest{Topic: topic, After: after, AllStateStores: true, TakesCuts: true})
	if err != nil {
		return BackupCatalog{}, err
	}
	return BackupCatalog{resp.Chunks, resp.More, resp.Store}, nil
}

// backupCatalog sends a request for a page of the catalog, and decompresses the response.
func (a *Admin) backupCatalog(ctx context.Context, req *quirev1.BackupCatalogRequest) (*quirev1.BackupCatalogResponse, error) {
	var resp quirev1.BackupCatalogResponse
	err := a.c.request(ctx, req, &resp, "reading topic metadata for a backup")
	if err != nil {
		return nil, err
	}
	unpacker, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxBackupChunk))
	if err != nil {
		return nil, err
	}
	defer unpacker.Close()
	for i := range resp.Chunks {
		if resp.Chunks[i], err = unpacker.DecodeAll(resp.Chunks[i], nil); err != nil {
			return nil, status.New(status.ProtocolViolation, "decompress topic metadata from the broker: %w", err)
		}
	}
	return &resp, nil
}

// RecordBackup tells the brokers that a backup has just been completed. They export the time as the metric
// quire_last_backup_timestamp_seconds. `quire backup create` calls it, and programs that back up the cluster by
// other means can too. It requires the backup or admin role, and fails with not_supported below feature level
// 6.
func (a *Admin) RecordBackup(ctx context.Context) error {
	return a.c.request(ctx, &quirev1.BackupCatalogRequest{Completed: true}, &quirev1.BackupCatalogResponse{},
		"recording the time of a backup")
}

// BackupPart identifies a span of a topic's stored data, using the IDs from [BackupCatalog].
type BackupPart struct {
	Topic     []byte
	Log, File uint64
	From      uint64
	// End is the offset at which reading stops, as returned earlier in [BackupRecords.End]. If it is 0, the
	// broker reports the current end of the acknowledged data.
	End uint64
	// FollowsRewrites declares that the caller restarts its copy of the topic if the requested data has been
	// removed. This matters for a topic that stores Redis streams, because brokers move its live entries to
	// newer segments. Without the flag, a request for removed data of such a topic fails.
	FollowsRewrites bool
}

// BackupRecords holds the data read for a [BackupPart].
type BackupRecords struct {
	// Gone indicates that the requested data was removed from the topic, or that the topic was deleted.
	Gone    bool
	End     uint64
	Batches []byte
	// Lost indicates that no broker has the remaining data up to End.
	Lost bool
}

// BackupRecords reads stored batches from the span p.
func (a *Admin) BackupRecords(ctx context.Context, p BackupPart) (BackupRecords, error) {
	var resp quirev1.BackupRecordsResponse
	err := a.c.request(ctx, &quirev1.BackupRecordsRequest{
		Topic: p.Topic, Log: p.Log, File: p.File, From: p.From, End: p.End, FollowsRewrites: p.FollowsRewrites, TakesCuts: true,
	}, &resp, "reading records for a backup")
	return BackupRecords{resp.Gone, resp.End, resp.Batches, resp.Lost}, err
}

// BackupAccess returns one page of the cluster's tenants, roles and identities, in a format that `quire backup`
// stores. Pass "" for the first page and next for each further one; next is empty after the last page. Secrets
// are included only if [Admin.SetBackupKey] has set a key, and then only encrypted.
func (a *Admin) BackupAccess(ctx context.Context, after string) (page []byte, next string, err error) {
	var resp quirev1.AccessResponse
	err = a.c.request(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_EXPORT, Name: after}, &resp,
		"reading tenants and identities for a backup")
	return resp.Export, resp.Next, err
}

// SetBackupKey makes later backups include token hashes and the certificate authority, encrypted with a key that is
// derived from secret. The secret must have at least 32 bytes, and a restore needs it again. SetBackupKey replaces any
// earlier key and returns the public ID of the new one. It needs the admin role.
func (a *Admin) SetBackupKey(ctx context.Context, secret string) (id string, err error) {
	key, err := acl.DeriveBackupKey(secret)
	if err != nil {
		return "", err
	}
	if err := a.putBackupKey(ctx, key[:]); err != nil {
		return "", err
	}
	return key.ID(), nil
}

// RemoveBackupKey makes later backups omit token hashes and the certificate authority. It needs the admin role.
func (a *Admin) RemoveBackupKey(ctx context.Context) error { return a.putBackupKey(ctx, nil) }

func (a *Admin) putBackupKey(ctx context.Context, key []byte) error {
	return a.c.request(ctx, &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_SET_BACKUP_KEY, BackupKey: key}, new(quirev1.AccessResponse),
		"changing the backup key")
}
