package client

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// ReadOnlyState describes whether the cluster rejects writes, and the progress of a switchover to its standby.
type ReadOnlyState struct {
	// ReadOnly is set while the cluster rejects writes, key reads and claims. Since is when that began.
	ReadOnly bool
	Since    time.Time
	// Promoted is set if the cluster has learned that its standby was promoted.
	Promoted bool
	// Resuming is set while the cluster prepares to accept writes again.
	Resuming bool
	// Final is set once no node can acknowledge another write. If the cluster writes recovery manifests, FinalManifest names the one
	// that has all writes. Otherwise the next backup has them.
	Final         bool
	FinalManifest string
	// WaitingFor explains why a read-only cluster is not final yet, or has not resumed yet.
	WaitingFor string
}

// ReadOnly returns the cluster's state.
func (a *Admin) ReadOnly(ctx context.Context) (ReadOnlyState, error) {
	return a.readOnly(ctx, &quirev1.ReadOnlyRequest{})
}

// SetReadOnly makes the cluster read-only or writable, and requires the admin role. Either may take longer than the call: poll
// [Admin.ReadOnly] until Final is set, or until Resuming is not. If the standby was promoted, the cluster stays read-only.
func (a *Admin) SetReadOnly(ctx context.Context, on bool) (ReadOnlyState, error) {
	return a.readOnly(ctx, &quirev1.ReadOnlyRequest{ReadOnly: &on})
}

// ForceWritable makes the cluster writable even if its standby was promoted or its bucket is unreachable. The caller must make sure that
// no promoted standby runs, or both clusters accept writes.
func (a *Admin) ForceWritable(ctx context.Context) (ReadOnlyState, error) {
	return a.readOnly(ctx, &quirev1.ReadOnlyRequest{ReadOnly: new(false), Force: true})
}

func (a *Admin) readOnly(ctx context.Context, req *quirev1.ReadOnlyRequest) (ReadOnlyState, error) {
	var m quirev1.ReadOnlyResponse
	if err := a.c.request(ctx, req, &m, "waiting for the cluster's read-only state"); err != nil || !m.ReadOnly {
		return ReadOnlyState{}, err
	}
	return ReadOnlyState{true, time.UnixMicro(m.SinceUs), m.Promoted, m.Resuming, m.Final, m.FinalManifest, m.WaitingFor}, nil
}
