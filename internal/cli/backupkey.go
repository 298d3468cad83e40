package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/broker/archive"
)

const (
	backupKeyVariable = "QUIRE_BACKUP_KEY"
	backupKeyHelp     = "`FILE` that contains the backup key; defaults to the value of the environment variable " + backupKeyVariable
	// maxBackupKeyBytes limits a key file, so that naming a device or a large file by mistake fails at once.
	maxBackupKeyBytes = 4 << 10
)

func (a *app) backupKeyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "key",
		Short: "Set the key that encrypts tokens and the certificate authority in backups",
		Long: "Backups include token hashes and the certificate authority only if an administrator has\n" +
			"set a backup key. The brokers encrypt them, so taking a backup does not need the key.\n" +
			"Restoring them does: keep the key outside the cluster and apart from the backups.",
		Example: "  head -c 32 /dev/urandom | base64 >backup.key\n  quire backup key set --key-file backup.key",
	}
	cmd.AddCommand(a.backupKeySetCommand(), a.backupKeyRemoveCommand())
	return cmd
}

func (a *app) backupKeySetCommand() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "set",
		Short: "Set or replace the cluster's backup key",
		Long: "Set or replace the cluster's backup key, a secret of at least 32 bytes. Earlier backups\n" +
			"still need the key that they were taken with.",
		Example: "  quire backup key set --key-file backup.key",
		Args:    cobra.ArbitraryArgs, // rejected below, without printing what may be the key
	}
	cmd.Flags().StringVar(&file, "key-file", "", backupKeyHelp)
	cmd.RunE = a.run(func(ctx context.Context, args []string) error {
		secret, err := a.backupSecret(file)
		if err != nil {
			return err
		}
		if secret == "" || len(args) > 0 {
			return withHint(usage("the key must come from --key-file or %s: other users of this host can see arguments", backupKeyVariable),
				"create one with: head -c 32 /dev/urandom | base64 >backup.key")
		}
		return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
			id, err := c.Admin().SetBackupKey(ctx, secret)
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(map[string]any{"key_id": id})
			}
			_, err = fmt.Fprintf(a.stdout, "set backup key %s\n", id)
			return err
		})
	})
	return cmd
}

func (a *app) backupKeyRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "remove",
		Short:   "Remove the backup key, so that later backups omit tokens and the certificate authority",
		Example: "  quire backup key remove",
		Args:    cobra.NoArgs,
		RunE: a.run(func(ctx context.Context, _ []string) error {
			return a.withClient(ctx, func(ctx context.Context, c *client.Client) error {
				if err := c.Admin().RemoveBackupKey(ctx); err != nil {
					return err
				}
				if a.json {
					return a.printJSON(map[string]any{"removed": true})
				}
				_, err := fmt.Fprintln(a.stdout, "removed the backup key")
				return err
			})
		}),
	}
}

// backupSecret returns the operator's secret from the file or the environment, without surrounding white space. It
// returns "" if neither is given.
func (a *app) backupSecret(file string) (string, error) {
	if file == "" {
		return strings.TrimSpace(a.getenv(backupKeyVariable, "")), nil
	}
	f, err := os.Open(file)
	if err != nil {
		return "", usage("cannot read --key-file: %w", err)
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, maxBackupKeyBytes+1))
	if err != nil {
		return "", usage("cannot read --key-file: %w", err)
	}
	secret := strings.TrimSpace(string(content))
	if secret == "" || len(content) > maxBackupKeyBytes {
		return "", usage("--key-file %s must not be empty or larger than %d bytes", file, maxBackupKeyBytes)
	}
	return secret, nil
}

// backupKey returns the key that the operator supplied, or nil if there is none.
func (a *app) backupKey(file string) (*acl.BackupKey, error) {
	secret, err := a.backupSecret(file)
	if err != nil || secret == "" {
		return nil, err
	}
	key, err := acl.DeriveBackupKey(secret)
	return &key, err
}

// missingAccess lists what a backup or a restored cluster lacks, for JSON output. The values are stable.
func missingAccess(c archive.Coverage) []string {
	switch c {
	case archive.NoAccess:
		return []string{"tenants", "roles", "identities", "quotas", "tokens", "certificate_authority"}
	case archive.AccessWithoutSecrets:
		return []string{"tokens", "certificate_authority"}
	}
	return nil
}

// warnBackupCoverage prints what a restore of a new backup will lack.
func (a *app) warnBackupCoverage(b *archive.Summary) {
	switch b.Coverage() {
	case archive.NoAccess:
		fmt.Fprintln(a.stderr, "warning: this broker cannot export tenants, roles, identities, quotas, tokens or the certificate authority, so the backup has none: upgrade the broker")
	case archive.AccessWithoutSecrets:
		fmt.Fprintln(a.stderr, "warning: the backup has tenants, roles, identities and quotas, but no tokens and no certificate authority: after a restore, every credential URL, pin and CA file must be replaced")
		fmt.Fprintln(a.stderr, "hint: to include them encrypted, an administrator runs `quire backup key set --key-file FILE` once")
	}
}

// warnRestoreCoverage prints what a restored cluster lacks, and what to do about it.
func (a *app) warnRestoreCoverage(b *archive.Restored, dir string) {
	id := b.Access.KeyID()
	switch {
	case b.AccessRestored == archive.NoAccess:
		fmt.Fprintln(a.stderr, "warning: this backup has no tenants, roles, identities, quotas, tokens or certificate authority: if the cluster had any, create them again and replace every credential URL, pin and CA file")
	case b.AccessRestored == archive.AccessWithoutSecrets:
		fmt.Fprintln(a.stderr, "warning: restored tenants, roles, identities and quotas, but no tokens and no certificate authority: no existing credential URL, pin or CA file will work")
		if id != "" {
			fmt.Fprintf(a.stderr, "hint: the backup has them, encrypted with key %s: remove %s and restore again with --key-file FILE\n", id, dir)
			return
		}
		fmt.Fprintln(a.stderr, "hint: the backup was taken without a backup key; the broker creates a new administrator when it starts, and `quire access create NAME` issues a new URL with the identity's old permissions")
	case id != "":
		fmt.Fprintf(a.stderr, "restored tenants, identities, tokens and the certificate authority as of backup %s: revoke again any token that was revoked since\n", b.Name)
	}
}
