package machines

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/contexts"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// offerBackups sets the backup target from the flags or the user's answers, and returns the one in use.
func (s *ServerSetup) offerBackups(ctx context.Context, store contexts.Store, fingerprint string) (string, error) {
	s.announce("checking backups")
	status, err := api.BackupStatusShow.Do(ctx, s.Client, api.None{})
	if err != nil {
		return "", err
	}
	keyFile := recoveryKeyFile(store, s.Name, fingerprint)
	defer s.askToMoveRecoveryKey(keyFile)
	unchanged := s.backup == api.BackupTarget{} || s.backup == api.BackupTarget{Location: status.Location}
	if unchanged && status.Location != "" && s.backupFlags.KeyFile == "" {
		fmt.Fprintln(s.Stderr, "backups go to", status.Location)
		return status.Location, nil
	}
	if s.backup.Location == "" {
		if err := s.askForBackupTarget(ctx); err != nil {
			return "", err
		}
	}
	if s.backup.Location == "" {
		fmt.Fprintln(s.Stderr, "nothing is backed up until you repeat this command with --backup")
		return "", nil
	}
	key, err := s.ensureRecoveryKey(ctx, keyFile)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	in := api.BackupTargetIn{Target: s.backup, Secret: key.TargetSecret(), Recipient: key.Recipient()}
	return s.backup.Location, backups.SetBackupTarget(ctx, s.quietly(), s.Client, in)
}

// recoveryKeyFile includes the fingerprint, because a later mesh with the same context name must neither reuse nor replace the key.
func recoveryKeyFile(store contexts.Store, name, fingerprint string) string {
	return filepath.Join(string(store), fmt.Sprintf("%s-%.8s.recovery.key", name, strings.TrimPrefix(schema.Digest([]byte(fingerprint)), "sha256:")))
}

// askToMoveRecoveryKey prints its request in each run, until the file is gone. Only the user knows that a copy is safe.
func (s *ServerSetup) askToMoveRecoveryKey(path string) {
	if _, err := os.Stat(path); err == nil {
		fmt.Fprintf(s.Stderr, "the recovery key is in %s\nMove it to a password manager now: a lost mesh cannot be recovered without it.\n"+
			"Then delete the file: with it, a thief of this workstation could read every key of the mesh.\n", path)
	}
}

func (s *ServerSetup) askForBackupTarget(ctx context.Context) error {
	for {
		location, err := s.ask(ctx, "Hourly backups need an S3 bucket (https://HOST/BUCKET), or a directory that the server mounts.\nTarget, or Enter to skip:")
		if err != nil {
			return err
		}
		if s.backup = (api.BackupTarget{Location: location}); location == "" {
			return nil
		}
		if strings.HasPrefix(location, "http") {
			if s.backup.AccessKey, err = s.ask(ctx, "access key ID:"); err != nil {
				return err
			}
			secret, err := s.PromptSecret(ctx, "secret access key")
			if err != nil {
				return err
			}
			s.backup.SecretKey = strings.TrimSpace(string(secret))
		}
		if err = backupstore.CheckTarget(backupstore.Target(s.backup)); err == nil {
			return nil
		}
		fmt.Fprintln(s.Stderr, err)
	}
}

// ensureRecoveryKey returns the key in --key-file or in path. A mesh without a key gets one, which is on disk before the mesh uses it.
func (s *ServerSetup) ensureRecoveryKey(ctx context.Context, path string) (key backupfile.Key, err error) {
	status, err := api.BackupShow.Do(ctx, s.Client, api.None{})
	if err != nil {
		return key, err
	}
	if s.backupFlags.KeyFile != "" {
		path = s.backupFlags.KeyFile
	} else if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		if err := createRecoveryKey(path, status); err != nil {
			return key, err
		}
	}
	if key, err = backups.ReadRecoveryKey(ctx, s.App, path); err != nil {
		return key, err
	}
	if status.Key == nil {
		_, err = api.BackupKey.Do(ctx, s.Client, api.RecoveryKeyIn{Recipient: key.Recipient()})
	}
	return key, err
}

func createRecoveryKey(path string, backups api.Backups) error {
	if backups.Key != nil {
		return cli.UsageError("the mesh already has a recovery key: pass its file with --key-file, and the target with --backup")
	}
	return writeNewRecoveryKey(path, backups.Mesh)
}

func writeNewRecoveryKey(path, mesh string) error {
	key, err := backupfile.NewKey()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return files.Write(path, []byte(key.Text(mesh, time.Now())), 0o600, files.KeepOwner)
}
