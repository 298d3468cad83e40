package cli

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/auth/rotation"
	"github.com/quirelog/quire/internal/network/tlsconf"
	"github.com/quirelog/quire/internal/server/authz"
)

func (a *app) configSecretsCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "secrets DIR",
		Short: "Generate the secret, CA and first tokens of a new cluster",
		Long: "Generate the credentials of a cluster before it exists, for a secret store or a\n" +
			"Kubernetes Secret. The command creates the private directory DIR with these files:\n\n" +
			"  secret          for the brokers' setting secret-file\n" +
			"  ca-keypair.pem  for ca-keypair-file\n" +
			"  admin-token     for admin-token-file, and for administrators\n" +
			"  monitor-token   for monitor-token-file, and for Prometheus\n" +
			"  backup-token    for backup-token-file, and for the backup job\n" +
			"  ca.crt, pin     the CA's certificate and its fingerprint, for clients; not secret\n\n" +
			"A client's URL is quire://TOKEN@HOST:PORT?pin=PIN, with the contents of these files.",
		Example: "  quire config secrets ./quire-secrets",
		Args:    cobra.ExactArgs(1),
		RunE: a.run(func(_ context.Context, args []string) error {
			files, err := newSecrets()
			if err != nil {
				return err
			}
			if err := writeSecrets(args[0], files); err != nil {
				return err
			}
			if a.json {
				return a.printJSON(map[string]string{"directory": args[0], "pin": files["pin"]})
			}
			_, err = fmt.Fprintf(a.stdout, "wrote the secrets of a new cluster to %s\n", printable(args[0]))
			return err
		}),
	}
}

// newSecrets generates the secrets of a new cluster and returns them as a map from file name to contents.
// Single-line values have no trailing newline, because Kubernetes would copy it into environment variables and
// HTTP headers.
func newSecrets() (map[string]string, error) {
	ca, err := tlsconf.NewAuthority()
	if err != nil {
		return nil, err
	}
	keypair, err := ca.Encode()
	random := func() (b [32]byte) {
		_, _ = rand.Read(b[:]) // never returns an error
		return b
	}
	secret := random()
	files := map[string]string{
		"secret": hex.EncodeToString(secret[:]), "ca-keypair.pem": string(keypair), "ca.crt": string(ca.Certificate()), "pin": ca.Pin(),
	}
	for _, role := range []string{acl.RoleAdmin, acl.RoleMonitor, acl.RoleBackup} {
		files[role+"-token"] = acl.Credential(role, acl.NewToken(random()))
	}
	return files, err
}

// writeSecrets creates dir with the files. It never touches an existing directory, whose secrets may be in use.
func writeSecrets(dir string, files map[string]string) error {
	if err := os.Mkdir(dir, 0o700); errors.Is(err, fs.ErrExist) {
		return withHint(usage("%s already exists", dir), "choose a new directory; existing secrets are never overwritten")
	} else if err != nil {
		return usage("cannot create the directory for the secrets: %w", err)
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			return errors.Join(usage("cannot write the secrets: %w", err), os.RemoveAll(dir))
		}
	}
	return nil
}

const secretsHint = "`quire config secrets DIR` generates such a file"

// parseInitialAccess reads the files with the credentials of a new cluster.
func parseInitialAccess(text func(string) string) (initial authz.InitialAccess, err error) {
	owners := map[string]string{} // maps each identity to the setting whose file names it
	for _, f := range []struct {
		setting string
		login   *string
	}{{"admin-token-file", &initial.Admin}, {"monitor-token-file", &initial.Monitor}, {"backup-token-file", &initial.Backup}} {
		path := text(f.setting)
		if path == "" {
			continue
		}
		if *f.login, err = readSecretFile(f.setting, path); err != nil {
			return initial, withHint(err, secretsHint)
		}
		name, _, err := acl.ParseCredential(*f.login)
		if err != nil || acl.CheckName(name) != nil {
			return initial, withHint(usage("%s %s must contain a complete NAME.TOKEN and nothing else", f.setting, path), secretsHint)
		}
		if other, taken := owners[name]; taken {
			return initial, withHint(usage("%s and %s both name the identity %s", other, f.setting, name), "give each role its own file")
		}
		owners[name] = f.setting
	}
	if path := text("ca-keypair-file"); path != "" {
		keypair, err := readSecretFile("ca-keypair-file", path)
		if err != nil {
			return initial, withHint(err, secretsHint)
		}
		if initial.Authority, err = tlsconf.DecodeAuthority([]byte(keypair)); err != nil {
			return initial, withHint(usage("invalid ca-keypair-file %s: %w", path, err), secretsHint)
		}
	}
	return initial, nil
}

// minClusterSecretBytes is the length of the shortest cluster secret.
const minClusterSecretBytes = 16

// readClusterSecrets reads secret-file and the file with its successor. That file may be missing, or blank as systemd
// makes it for a credential that is not set.
func readClusterSecrets(path string) (files rotation.Files, err error) {
	if files.Secret, err = readClusterSecret(path, false); err == nil {
		files.Next, err = readClusterSecret(path+rotation.NextSuffix, true)
	}
	return files, err
}

func readClusterSecret(path string, optional bool) ([]byte, error) {
	if _, err := os.Stat(path); optional && errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	secret, err := readSecretFile("secret-file", path)
	switch {
	case err != nil:
		return nil, withHint(err, "give every broker of the cluster a file with the same secret; generate one with `openssl rand -hex 32`")
	case len(secret) < minClusterSecretBytes && !(optional && secret == ""):
		return nil, withHint(usage("the secret in %s is %d bytes long, but must be between %d and %d bytes", path, len(secret), minClusterSecretBytes, maxSecretBytes),
			"generate one with `openssl rand -hex 32`")
	}
	return []byte(secret), nil
}

// maxSecretBytes limits a file with a secret, so that naming a device or a large file by mistake fails at once.
const maxSecretBytes = 4 << 10

// readSecretFile returns the contents of the file that a setting names, without surrounding white space.
func readSecretFile(setting, path string) (string, error) {
	var content []byte
	f, err := os.Open(path)
	if err == nil {
		defer f.Close()
		content, err = io.ReadAll(io.LimitReader(f, 2*maxSecretBytes))
	}
	if failure := (*fs.PathError)(nil); errors.As(err, &failure) {
		failure.Path = hideSecrets(setting, path)
	}
	if err != nil {
		return "", explainPermission(usage("cannot read %s: %w", setting, err))
	}
	secret := strings.TrimSpace(string(content))
	if len(secret) > maxSecretBytes {
		return "", usage("%s %s must not be larger than %d bytes", setting, path, maxSecretBytes)
	}
	return secret, nil
}
