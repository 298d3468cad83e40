package archive

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/status"
)

// A primary and its standby never connect to each other. Besides the manifests, they share the two small objects of this file.

// maxNoteBytes limits the size of a pulse or a promotion marker.
const maxNoteBytes = 4 << 10

// Pulse tells a standby that a manifest is still current. An idle primary writes no manifests, and would otherwise look dead.
type Pulse struct {
	// RecoveryPoint is the time up to which Manifest has all writes, by the same clock as Summary.Began.
	RecoveryPoint time.Time `json:"recovery_point"`
	Manifest      string    `json:"manifest"`
}

// Promotion is the marker that tells a primary that a standby has taken over.
type Promotion struct {
	// By identifies the standby. It is never zero.
	By       ident.Incarnation
	Manifest string
	At       time.Time
}

// storedPromotion is the JSON form of a Promotion.
type storedPromotion struct {
	By       string    `json:"by"`
	Manifest string    `json:"manifest"`
	At       time.Time `json:"at"`
}

func pulseKey(owner ident.Incarnation) string { return owner.String() + "/pulse" }

// PromotionKey returns the name of an owner's promotion marker.
func PromotionKey(owner ident.Incarnation) string { return owner.String() + "/promoted" }

// WritePulse replaces an owner's pulse.
func WritePulse(ctx context.Context, bucket objstore.Bucket, owner ident.Incarnation, p Pulse) error {
	return writeNote(ctx, bucket, pulseKey(owner), p)
}

// ReadPulse returns an owner's pulse, if it has one. The pulse may name an older manifest than the newest.
func ReadPulse(ctx context.Context, bucket objstore.Bucket, owner ident.Incarnation) (p Pulse, found bool, err error) {
	found, err = readNote(ctx, bucket, pulseKey(owner), &p)
	return p, found, err
}

// WritePromotion stores the marker. It fails with status.ConditionFailed if it finds the marker of another standby.
func WritePromotion(ctx context.Context, bucket objstore.Bucket, owner ident.Incarnation, p Promotion) error {
	switch other, found, err := ReadPromotion(ctx, bucket, owner); {
	case err != nil:
		return err
	case found && other.By != p.By:
		return status.New(status.ConditionFailed, "another standby was promoted at %s: if it is stopped for good, delete %v/%s",
			other.At.UTC().Format(time.RFC3339), bucket, PromotionKey(owner))
	}
	return writeNote(ctx, bucket, PromotionKey(owner), storedPromotion{p.By.String(), p.Manifest, p.At.UTC()})
}

// ReadPromotion returns an owner's marker, if it has one. For a damaged marker, it returns both true and an error.
func ReadPromotion(ctx context.Context, bucket objstore.Bucket, owner ident.Incarnation) (_ Promotion, found bool, err error) {
	var stored storedPromotion
	if found, err = readNote(ctx, bucket, PromotionKey(owner), &stored); !found || err != nil {
		return Promotion{}, found, err
	}
	by, err := ParseOwner(stored.By)
	if err != nil {
		return Promotion{}, true, status.New(status.DataCorrupt, "%v/%s does not name a standby", bucket, PromotionKey(owner))
	}
	return Promotion{by, stored.Manifest, stored.At}, true, nil
}

// WithdrawPromotion deletes the marker if the standby by wrote it. A primary that has seen the marker stays read-only.
func WithdrawPromotion(ctx context.Context, bucket objstore.Bucket, owner, by ident.Incarnation) error {
	if p, found, err := ReadPromotion(ctx, bucket, owner); err != nil || !found || p.By != by {
		return err
	}
	return DiscardPromotion(ctx, bucket, owner)
}

// DiscardPromotion deletes the marker of any standby.
func DiscardPromotion(ctx context.Context, bucket objstore.Bucket, owner ident.Incarnation) error {
	return wrapBucketError(bucket.Delete(ctx, PromotionKey(owner)))
}

func writeNote(ctx context.Context, bucket objstore.Bucket, key string, note any) error {
	data, err := json.Marshal(note)
	if err != nil {
		return err
	}
	return wrapBucketError(bucket.Put(ctx, key, bytes.NewBuffer(data)))
}

func readNote(ctx context.Context, bucket objstore.Bucket, key string, note any) (found bool, _ error) {
	data := make([]byte, maxNoteBytes)
	n, err := bucket.ReadAt(ctx, key, data, 0)
	if errors.Is(err, objstore.ErrNotFound) {
		return false, nil
	}
	if err != nil {
		return false, wrapBucketError(err)
	}
	if err := json.Unmarshal(data[:n], note); err != nil {
		return true, status.New(status.DataCorrupt, "%v/%s is damaged: %w", bucket, key, err)
	}
	return true, nil
}
