package kafkaimport

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/status"
)

// fitOlderCluster makes a new copy a renumbered one, as in earlier releases, unless all nodes of the cluster can skip offsets.
func (im *Import) fitOlderCluster(ctx context.Context) error {
	if !im.cfg.keepsOffsets() {
		return nil
	}
	login, err := im.cfg.Client.Admin().Whoami(ctx)
	if status.CodeOf(err) == status.NotSupported || err == nil && !feature.Level(login.FeatureLevel).Has(feature.SkippedOffsets) {
		im.cfg.Warn("topic %s is renumbered: keeping the source's offsets requires a newer version on all nodes", im.cfg.Into)
		im.cfg.Renumber, err = true, nil
	}
	return err
}
