package cli

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/quirelog/quire/internal/network/tlsconf"
)

// updateAdminURL replaces the addresses in the URL file of the first administrator, which may have been written when
// the cluster had a single node.
func updateAdminURL(dir, addrs string) error {
	return rewriteAdminURL(dir, func(url string) (string, bool) { return tlsconf.ReplaceAddresses(url, addrs) })
}

// updateAdminPin replaces the pin in that file, so that it keeps working when the cluster's CA is replaced.
func updateAdminPin(dir, pin string) error {
	return rewriteAdminURL(dir, func(url string) (string, bool) { return tlsconf.ReplacePin(url, pin) })
}

// rewriteAdminURL changes the file's URL. A file that was deleted, or has other content, is left alone. Calls for one
// directory must not be concurrent.
func rewriteAdminURL(dir string, change func(url string) (string, bool)) error {
	path := filepath.Join(dir, adminFile)
	old, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	url, ok := change(string(old))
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
