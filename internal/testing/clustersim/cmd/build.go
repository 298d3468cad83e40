package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// packageDir is the simulation's directory, relative to the root of the module.
const packageDir = "internal/testing/clustersim"

// build compiles the simulation into the file binary, with the runtime edits on top of the overlay in extraFile, if any.
// It keeps its temporary files in work.
func build(ctx context.Context, binary, extraFile, work string) (err error) {
	files := overlay{Replace: map[string]string{}}
	if extraFile != "" {
		if files, err = readOverlay(extraFile); err != nil {
			return err
		}
	}
	goroot, err := findToolchain(ctx, work)
	if err != nil {
		return err
	}
	edited, err := applyEdits(filepath.Join(goroot, "src"), runtimeEdits)
	if err != nil {
		return err
	}
	overlayFile, err := files.write(work, edited)
	if err != nil {
		return err
	}
	cmd := goCommand(ctx, "test", "-c", "-trimpath", "-vet=off", "-gcflags=all=-dwarf=false", "-ldflags=-w",
		"-tags=simruntime", "-overlay", overlayFile, "-o", binary, "./"+packageDir)
	cmd.Path = filepath.Join(goroot, "bin", filepath.Base(cmd.Path))
	cmd.Env = append(cmd.Environ(), "CGO_ENABLED=0", "GOTOOLCHAIN=local", "GOROOT="+goroot)
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("build failed: %w", err)
	}
	return nil
}

// findToolchain checks the version of Go and returns its root directory.
func findToolchain(ctx context.Context, work string) (string, error) {
	var env struct{ GOROOT, GOVERSION, GOMODCACHE string }
	out, err := goCommand(ctx, "env", "-json", "GOROOT", "GOVERSION", "GOMODCACHE").Output()
	if err == nil {
		err = json.Unmarshal(out, &env)
	}
	if err != nil {
		return "", fmt.Errorf("go env: %w", err)
	}
	if err := checkGoVersion(env.GOVERSION); err != nil {
		return "", err
	}
	if !strings.HasPrefix(env.GOROOT, env.GOMODCACHE+string(filepath.Separator)) {
		return env.GOROOT, nil
	}
	// A downloaded toolchain is in the module cache, to which overlays do not apply.
	copied := filepath.Join(work, "go")
	return copied, os.CopyFS(copied, os.DirFS(env.GOROOT))
}

// goCommand runs go in the root of the module, which tools/simulate passes in the environment. The default is the
// working directory.
func goCommand(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir, cmd.Stderr = os.Getenv("SIMULATE_ROOT"), os.Stderr
	return cmd
}
