//go:build unix

package cli

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/quirelog/quire/status"
)

func TestPermissionErrorNamesUserAndPath(t *testing.T) {
	volume := t.TempDir()
	for errno, hint := range map[syscall.Errno]string{syscall.EACCES: "chown -R", syscall.EROFS: "read-only file system: mount"} {
		cause := &fs.PathError{Op: "mkdir", Path: filepath.Join(volume, "a", "b"), Err: errno}
		var out bytes.Buffer
		(&app{stderr: &out}).printError(explainServe(status.New(status.DataReadOnly, "cannot write: %w", cause)))
		for _, want := range []string{
			cause.Error(), fmt.Sprintf("runs as user %d ", os.Geteuid()), fmt.Sprintf("%s belongs to user %d ", volume, os.Geteuid()), "(data_read_only)\n", hint,
		} {
			if !strings.Contains(out.String(), want) {
				t.Errorf("%v: got %q, want %q in it", errno, &out, want)
			}
		}
	}
}
