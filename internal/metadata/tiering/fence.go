package tiering

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// A cluster that was started from a copy of the disks has its original's owner ID, so its recovery manifests would
// replace the original's. The fence object prevents that. A cluster moves the fence after it has copied the data for a
// manifest, and before it stores the manifest: it commits the next value to its catalog, and then writes it to the
// object. So a catalog that knows the object's value is at least as recent as every manifest, and any other catalog
// belongs to a cluster that has been superseded.
//
// The heartbeat cannot serve for this. Both clusters overwrite it, so it shows that there are two, but not which of
// them is outdated.

// FenceKey returns the name of an owner's fence object.
func FenceKey(owner ident.Incarnation) string { return owner.String() + "/fence" }

// FenceText returns the contents of the fence object for a value.
func FenceText(f catalog.Fence) string { return fmt.Sprintf("%d-%v", f.Sequence, f.Token) }

// DisputedFence is the contents of a fence object that no catalog knows. A running cluster writes it when a copy has
// taken the fence from it. The copy was current when it started, but may lack the writes since then, so both must stop.
const DisputedFence = "disputed"

// FenceState is the result of comparing the fence object with the catalog.
type FenceState int

const (
	// FenceCurrent means that the object has the catalog's value, so the cluster may move the fence.
	FenceCurrent FenceState = iota
	// FenceBehind means that the write of the catalog's value has failed, or that a former leader's write arrived after
	// it. The value must be written before the next is committed. Otherwise failed writes could take a copy's sequence
	// number past its original's.
	FenceBehind
	// FenceForeign means that another cluster has moved the fence, or may have.
	FenceForeign
)

// CompareFence compares the contents of the fence object with the catalog. If the object is missing or empty, as under
// older releases, the contents of the heartbeat object decide. The catalog must have been synced after both were read.
func (e *Env) CompareFence(fence, heartbeat string) FenceState {
	b := e.Bucket
	digits, _, _ := strings.Cut(fence, "-")
	sequence, err := strconv.ParseUint(digits, 10, 64)
	switch {
	case b.Superseded, fence == "" && (b.Contested || heartbeat != "" && !e.knows(heartbeat)):
		return FenceForeign
	case fence == FenceText(b.Fence), fence == "" && b.Fence.Sequence == 0:
		return FenceCurrent
	case fence == "", err == nil && sequence < b.Fence.Sequence:
		return FenceBehind
	}
	return FenceForeign
}

// Contest marks a cluster that has found a foreign fence as contested. It also gives the cluster a new heartbeat value,
// because the other cluster may know all the present ones, and would then never stop its deletions.
func Contest(b *catalog.Bucket, heartbeat ident.Incarnation) {
	if !b.Contested {
		b.Contested, b.Heartbeats = true, appendHeartbeat(b.Heartbeats, heartbeat)
	}
}
