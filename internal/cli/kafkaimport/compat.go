package kafkaimport

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/status"
)

// checkCanKeepOffsets returns an error unless all nodes of the cluster can skip offsets.
func (im *Import) checkCanKeepOffsets(ctx context.Context) error {
	login, err := im.cfg.Client.Admin().Whoami(ctx)
	if status.CodeOf(err) == status.NotSupported || err == nil && !feature.Level(login.FeatureLevel).Has(feature.SkippedOffsets) {
		return status.New(status.NotSupported,
			"keeping the source's offsets requires a newer version on all nodes: finish the upgrade, or accept new offsets with --renumber")
	}
	return err
}
