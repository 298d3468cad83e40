package cli

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/quirelog/quire/internal/network/tlsconf"
)

// updateAdminURL replaces the addresses in the URL file of the first administrator, which may have been written when
// the cluster had a single node. A file that was deleted, or has other content, is left alone.
func updateAdminURL(dir, addrs string) error {
	path := filepath.Join(dir, adminFile)
	old, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	url, ok := tlsconf.ReplaceAddresses(string(old), addrs)
	if !ok || url == string(old) {
		return nil
	}
	// The file may be the only copy of the token, so a crash must leave either the old or the new content.
	next, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = next.WriteString(url)
	if err = errors.Join(err, next.Sync(), next.Close()); err == nil {
		err = os.Rename(next.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(next.Name()))
	}
	return nil
}
