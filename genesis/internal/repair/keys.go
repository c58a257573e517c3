package repair

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/installation"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/newkeys"
	"github.com/mesh-control/mesh/reconcile/api"
)

// idleTimeout limits the wait for the releases and backups that are in progress.
const idleTimeout = 10 * time.Minute

// NewKeysOptions has the same fields as genesis.NewKeysOptions, where they are documented.
type NewKeysOptions struct {
	KeyFile    string
	DerivedKey io.Reader
	Confirm    func(ctx context.Context, status api.KeyStatus) error
}

// keyRepair is the operator's side of replacing the keys: the checks and questions that precede a [keySwitch].
type keyRepair struct {
	*installation.Installation
	options  *NewKeysOptions // nil unless new keys are wanted
	switcher keySwitch
	// reconnect waits for the restarted controller, and writes a token to operator.json.
	reconnect func(context.Context) error
}

func (k *keyRepair) run(ctx context.Context) (string, error) {
	if k.switcher.state.Declared && k.options != nil {
		printStep(k.Out, "the interrupted replacement is complete, with its own recovery key; this run starts no other")
	}
	if !k.switcher.state.Declared {
		if k.options == nil {
			return "", nil
		}
		if err := k.replace(ctx); err != nil {
			return "", err
		}
	}
	return "replaced; the controller gives the modules new credentials, and mesh doctor lists what remains", k.switcher.finish(ctx)
}

func readKeyStatus(ctx context.Context, client api.Caller) (api.KeyStatus, error) {
	status, err := api.KeysShow.Do(ctx, client, api.None{})
	if err != nil {
		return status, err
	}
	return status, status.Refusal()
}

func (k *keyRepair) replace(ctx context.Context) error {
	backupKey, err := k.prepare(ctx)
	if err != nil {
		return err
	}
	if err := k.switcher.commit(ctx, backupKey); err != nil {
		return err
	}
	if err := k.switcher.activate(ctx); err != nil {
		return fmt.Errorf("%w; the new keys are in force: fix the cause, and run the repair again", err)
	}
	return k.reconnect(ctx)
}

// prepare changes nothing in the mesh.
func (k *keyRepair) prepare(ctx context.Context) (key newkeys.BackupKey, _ error) {
	if err := k.CheckHasEngine(); err != nil {
		return key, err
	}
	client := k.APIClient()
	defer client.Close()
	status, err := readKeyStatus(ctx, client)
	if err != nil {
		return key, err
	}
	if err := k.checkRunsControlPlane(ctx, client); err != nil {
		return key, err
	}
	backups, err := api.BackupShow.Do(ctx, client, api.None{})
	if err != nil {
		return key, err
	}
	if backups.Key != nil && k.options.KeyFile == "" && k.options.DerivedKey == nil {
		return key, errors.New("the mesh's recovery key must be replaced too: name a file for the new one with --new-key-file")
	}
	if k.options.Confirm != nil {
		if err := k.options.Confirm(ctx, status); err != nil {
			return key, err
		}
	}
	if backups.Key != nil {
		if key, err = k.readBackupKey(); err != nil {
			return key, err
		}
		if key.Recipient == backups.Key.Recipient {
			return key, errors.New("--new-key-file has the mesh's present recovery key: name a file that does not exist yet")
		}
		if k.options.KeyFile != "" {
			printStep(k.Out, "the new recovery key is in %s: move it off this machine, and keep the old one for the old backups", k.options.KeyFile)
		}
	} else if k.options.KeyFile != "" {
		printStep(k.Out, "the mesh has no recovery key, so %s is not used", k.options.KeyFile)
	}
	return key, k.awaitIdle(ctx, client)
}

func (k *keyRepair) checkRunsControlPlane(ctx context.Context, client api.Caller) error {
	list, err := api.AssignmentList.Do(ctx, client, api.None{})
	if err != nil {
		return err
	}
	for _, a := range list.Assignments {
		if a.Module == "controller" && a.Node != k.Node {
			return fmt.Errorf("the controller must run only on %s: run mesh control-plane add %[1]s, and mesh control-plane rm %s", k.Node, a.Node)
		}
	}
	return nil
}

// readBackupKey creates the key file if necessary, so that the key is on disk before the mesh uses it.
func (k *keyRepair) readBackupKey() (derived newkeys.BackupKey, _ error) {
	if k.options.DerivedKey != nil {
		if err := json.NewDecoder(k.options.DerivedKey).Decode(&derived); err != nil {
			return derived, fmt.Errorf("read the workstation's recovery key: %w", err)
		}
		return derived, nil
	}
	if _, err := os.Stat(k.options.KeyFile); errors.Is(err, fs.ErrNotExist) {
		key, err := backupfile.NewKey()
		if err != nil {
			return derived, err
		}
		if err := fsutil.WriteFile(k.options.KeyFile, []byte(key.Text(k.Mesh, time.Now())), 0o600); err != nil {
			return derived, err
		}
	}
	key, err := backupfile.ReadKeyFile(k.options.KeyFile, strings.NewReader(""))
	if err != nil {
		return derived, err
	}
	return newkeys.BackupKey{Recipient: key.Recipient(), Secret: key.TargetSecret()}, nil
}

func (k *keyRepair) awaitIdle(ctx context.Context, client api.Caller) error {
	var announced string
	for deadline := time.Now().Add(idleTimeout); ; {
		status, err := readKeyStatus(ctx, client)
		if err != nil {
			return err
		}
		busy := strings.Join(status.Busy, ", ")
		switch {
		case busy == "":
			return nil
		case time.Now().After(deadline):
			return fmt.Errorf("nothing was changed, because of %s: wait for that or cancel it, and run the repair again", busy)
		case busy != announced:
			printStep(k.Out, "waiting for %s", busy)
			announced = busy
		}
		if !backoff.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
}
