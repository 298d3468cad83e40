package repolint

import (
	"slices"
	"testing"
)

// The S3 client brings a dozen modules, which applications that import Quire must not have to link.
func TestImportsKeepS3ClientOutOfLibraries(t *testing.T) {
	pkgs := repository(t).packages()
	for _, library := range []string{".", "client", "jobs", "quiretest"} {
		if slices.Contains(reachable(pkgs, library), "internal/storage/objstore/s3") {
			t.Errorf("%s: links internal/storage/objstore/s3; use the interface in package objstore", library)
		}
	}
}
