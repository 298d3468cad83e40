package client

import (
	"context"

	"github.com/klauspost/compress/zstd"

	"github.com/quirelog/quire/internal/access"
	"github.com/quirelog/quire/internal/wire"
	"github.com/quirelog/quire/internal/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// BackupCatalog is what a cluster knows of topics, in bytes that `quire backup` understands.
type BackupCatalog struct {
	Chunks [][]byte
	// More is what the next question begins behind, empty for nothing.
	More string
	// Store is the identity of the data directory of the broker that has answered.
	Store []byte
}

// maxBackupChunk bounds a chunk, unpacked.
const maxBackupChunk = 1 << 20

// BackupCatalog asks for one topic, or with none for those behind a name. It is for `quire backup`, as is
// [Client.BackupRecords].
func (c *Client) BackupCatalog(ctx context.Context, topic, after string) (BackupCatalog, error) {
	var resp quirev1.BackupCatalogResponse
	_, err := c.do(ctx, call{
		typ:   wire.TypeBackupCatalogRequest,
		req:   &quirev1.BackupCatalogRequest{Topic: topic, After: after},
		want:  wire.TypeBackupCatalogResponse,
		resp:  &resp,
		level: 2,
		again: always,
		doing: "asking what is to be backed up",
	})
	if err != nil {
		return BackupCatalog{}, err
	}
	unpacker, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxBackupChunk))
	if err != nil {
		return BackupCatalog{}, err
	}
	defer unpacker.Close()
	for i := range resp.Chunks {
		if resp.Chunks[i], err = unpacker.DecodeAll(resp.Chunks[i], nil); err != nil {
			return BackupCatalog{}, status.New(status.ProtocolViolation, "the catalog of the broker: %w", err)
		}
	}
	return BackupCatalog{resp.Chunks, resp.More, resp.Store}, nil
}

// BackupPart is a stretch of what is stored of a topic, numbered as the bytes of [BackupCatalog] say.
type BackupPart struct {
	Topic     []byte
	Log, File uint64
	From      uint64
	// End is what an earlier answer said; 0 asks how far all goes that was acknowledged.
	End uint64
}

// BackupRecords has such a stretch.
type BackupRecords struct {
	// Gone: it has left the topic, or the topic was deleted.
	Gone    bool
	End     uint64
	Batches []byte
	// Lost: no broker has the rest, up to End, any more.
	Lost bool
}

// BackupRecords reads some of what is stored of a topic.
func (c *Client) BackupRecords(ctx context.Context, p BackupPart) (BackupRecords, error) {
	var resp quirev1.BackupRecordsResponse
	_, err := c.do(ctx, call{
		typ:   wire.TypeBackupRecordsRequest,
		req:   &quirev1.BackupRecordsRequest{Topic: p.Topic, Log: p.Log, File: p.File, From: p.From, End: p.End},
		want:  wire.TypeBackupRecordsResponse,
		resp:  &resp,
		level: 2,
		again: always,
		doing: "reading what is to be backed up",
	})
	return BackupRecords{resp.Gone, resp.End, resp.Batches, resp.Lost}, err
}

// BackupAccess returns one page of the cluster's tenants, roles and identities, in a format that `quire backup` stores.
// Pass "" for the first page and next for each further one; next is empty after the last page. Secrets are included only
// if [Client.SetBackupKey] has set a key, and then only encrypted.
func (c *Client) BackupAccess(ctx context.Context, after string) (page []byte, next string, err error) {
	var resp quirev1.AccessResponse
	_, err = c.do(ctx, call{
		typ:   wire.TypeAccessRequest,
		req:   &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_EXPORT, Name: after},
		want:  wire.TypeAccessResponse,
		resp:  &resp,
		level: 4,
		again: always,
		doing: "reading tenants and identities for a backup",
	})
	return resp.Export, resp.Next, err
}

// SetBackupKey makes later backups include token hashes and the certificate authority, encrypted with a key that is
// derived from secret. The secret must have at least 32 bytes, and a restore needs it again. SetBackupKey replaces any
// earlier key and returns the public ID of the new one. It needs the admin role.
func (c *Client) SetBackupKey(ctx context.Context, secret string) (id string, err error) {
	key, err := access.DeriveBackupKey(secret)
	if err != nil {
		return "", err
	}
	if err := c.putBackupKey(ctx, key[:]); err != nil {
		return "", err
	}
	return key.ID(), nil
}

// RemoveBackupKey makes later backups omit token hashes and the certificate authority. It needs the admin role.
func (c *Client) RemoveBackupKey(ctx context.Context) error { return c.putBackupKey(ctx, nil) }

func (c *Client) putBackupKey(ctx context.Context, key []byte) error {
	_, err := c.do(ctx, call{
		typ:   wire.TypeAccessRequest,
		req:   &quirev1.AccessRequest{Action: quirev1.AccessRequest_ACTION_SET_BACKUP_KEY, BackupKey: key},
		want:  wire.TypeAccessResponse,
		resp:  new(quirev1.AccessResponse),
		level: 4,
		doing: "changing the backup key",
	})
	return err
}
