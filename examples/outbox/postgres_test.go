//go:build unix

package main

import (
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
)

// startPostgres starts an empty server that listens only on a socket in a temporary directory, and returns its address.
func startPostgres(t *testing.T) string {
	t.Helper()
	// The server's user could not enter t.TempDir, whose name may also be too long for a socket.
	dir, err := os.MkdirTemp("", "outbox")
	check(t, err)
	t.Cleanup(func() { check(t, os.RemoveAll(dir)) })
	program, credential := findPgCtl(t), serverCredential(t, dir)
	pgCtl := func(args ...string) {
		cmd := exec.Command(program, append(args, "-D", "data")...)
		cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Credential: credential}
		if out, err := cmd.CombinedOutput(); err != nil {
			serverLog, _ := os.ReadFile(filepath.Join(dir, "log"))
			t.Fatalf("%s: %v\n%s%s", cmd, err, out, serverLog)
		}
	}
	pgCtl("init", "-o", "--auth=trust --username=test --no-locale --encoding=UTF8 --no-sync")
	pgCtl("start", "-l", "log", "-o", "-c listen_addresses= -c port=5432 -k "+dir)
	t.Cleanup(func() { pgCtl("stop", "-m", "immediate") })
	return "user=test dbname=postgres port=5432 host=" + dir
}

func findPgCtl(t *testing.T) string {
	if program, err := exec.LookPath("pg_ctl"); err == nil {
		return program
	}
	debian, _ := filepath.Glob("/usr/lib/postgresql/*/bin/pg_ctl")
	if len(debian) == 0 {
		t.Fatal("pg_ctl is missing; install PostgreSQL, for example with `apt-get install postgresql`")
	}
	return debian[len(debian)-1]
}

// serverCredential returns nil, unless the test runs as root, which PostgreSQL does not allow. It then gives dir to an
// unprivileged user, and returns that user.
func serverCredential(t *testing.T, dir string) *syscall.Credential {
	if os.Geteuid() != 0 {
		return nil
	}
	nobody, err := user.Lookup("nobody")
	check(t, err)
	uid, err := strconv.Atoi(nobody.Uid)
	check(t, err)
	gid, err := strconv.Atoi(nobody.Gid)
	check(t, err)
	check(t, os.Chown(dir, uid, gid))
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
}
