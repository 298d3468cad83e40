package cli

import (
	"os"
	"path/filepath"
	"testing"
)

func TestAdminURLFollowsNodes(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, adminFile)
	if err := updateAdminURL(dir, "a:1"); err != nil {
		t.Fatal(err)
	}
	if files, _ := os.ReadDir(dir); len(files) > 0 {
		t.Errorf("a deleted URL file came back as %v", files)
	}
	for before, want := range map[string]string{
		"quire://admin.token@a:1?pin=P\n": "quire://admin.token@a:1,[::1]:2?pin=P\n",
		"moved to the vault\n":            "moved to the vault\n",
	} {
		if err := os.WriteFile(path, []byte(before), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := updateAdminURL(dir, "a:1,[::1]:2"); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(path); err != nil || string(got) != want {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("the file is not private: %v, %v", info, err)
		}
	}
}
