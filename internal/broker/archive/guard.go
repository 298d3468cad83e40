package archive

import "context"

// Guard decides whether a broker may change its cluster's recovery manifests.
type Guard struct {
	// BeforeManifest is called once a manifest has its contents and its name, directly before it is stored. An error
	// discards the manifest.
	BeforeManifest func(context.Context) error
	// MayPrune reports whether old manifests and their data may be deleted now.
	MayPrune func(context.Context) (bool, error)
}

// Guarded makes Write consult g, and returns r.
func (r *Recovery) Guarded(g Guard) *Recovery {
	r.files = guardedFiles{r.files, g.BeforeManifest}
	r.mayPrune = g.MayPrune
	return r
}

// guardedFiles is a medium that asks for permission before it writes a manifest.
type guardedFiles struct {
	medium
	beforeManifest func(context.Context) error
}

func (f guardedFiles) writeFile(ctx context.Context, dir, name string, data []byte) error {
	if dir == manifestDir {
		if err := f.beforeManifest(ctx); err != nil {
			return err
		}
	}
	return f.medium.writeFile(ctx, dir, name, data)
}
