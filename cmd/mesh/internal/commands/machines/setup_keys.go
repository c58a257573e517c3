package machines

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/cmd/internal/keyprogress"
	"github.com/mesh-control/mesh/cmd/mesh/internal/backups"
	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/contexts"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/newkeys"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

// keyReplacement is one run of mesh setup --new-keys. The server replaces the keys. The workstation adds what needs its SSH
// logins or must not be on the server: it rejoins the other nodes, and holds the new recovery key.
type keyReplacement struct {
	*ServerSetup
	store contexts.Store
	nodes *nodeLogins
}

// keysResult is the JSON output of mesh setup --new-keys.
type keysResult struct {
	RecoveryKeyFile string              `json:"recoveryKeyFile,omitempty"`
	Nodes           []api.NodeKeyStatus `json:"nodes"` // those that have not completed the replacement
}

func (s *ServerSetup) replaceKeys(ctx context.Context) error {
	if !s.Server.Installed {
		return fmt.Errorf("no mesh is installed in %s on %s: check --dir", s.dir, s.Server.Host.Destination)
	}
	k := &keyReplacement{ServerSetup: s, store: contexts.UserStore(), nodes: newNodeLogins(s)}
	defer k.close()
	if s.Server.ChangingKeys {
		s.announce("resuming the interrupted replacement")
		if err := s.Server.Genesis(ctx, "repair"); err != nil {
			return err
		}
		if err := s.inspect(ctx); err != nil {
			return err
		}
	}
	if err := k.connect(ctx); err != nil {
		return err
	}
	pending := k.findPendingKey()
	if pending == "" {
		pending = k.pendingKeyFile(s.Server.Operator.Fingerprint)
		if err := k.replaceOnServer(ctx, pending); err != nil {
			return err
		}
	} else {
		s.announce("the server has the new keys of an interrupted run")
	}
	return k.complete(ctx, pending)
}

func (k *keyReplacement) close() {
	if k.Client != nil {
		k.Client.Close()
	}
	k.nodes.close()
}

// pendingKeyFile holds the recovery key that replaces the keys with a fingerprint, until the replacement is complete.
func (k *keyReplacement) pendingKeyFile(fingerprint string) string {
	return recoveryKeyFile(k.store, "next", fingerprint)
}

// findPendingKey returns the file of a run whose part on the server is complete, or "".
func (k *keyReplacement) findPendingKey() string {
	for _, fingerprint := range k.Server.RetiredCAs {
		if _, err := os.Stat(k.pendingKeyFile(fingerprint)); err == nil {
			return k.pendingKeyFile(fingerprint)
		}
	}
	return ""
}

// connect sets k.client. If the workstation has a context for the mesh, that gets a valid token.
func (k *keyReplacement) connect(ctx context.Context) error {
	if k.Client != nil {
		k.Client.Close()
	}
	name := k.store.NameOf(k.Server.Operator.Fingerprint)
	k.Name = cmp.Or(name, "mesh")
	working, err := k.connectOrRepair(ctx, k.store)
	if err != nil {
		return err
	}
	if name == "" {
		return nil
	}
	file, err := apiclient.ReadContext(k.store.Path(name))
	if err != nil {
		return err
	}
	if file.Token == working.Token {
		return nil
	}
	file.Token = working.Token
	return k.SaveOwnContext(ctx, k.store, &file)
}

// startRepair replaces the keys on the server, and follows it to its new CA.
func (k *keyReplacement) startRepair(ctx context.Context, key backupfile.Key) error {
	derived, err := json.Marshal(newkeys.BackupKey{Recipient: key.Recipient(), Secret: key.TargetSecret()})
	if err != nil {
		return err
	}
	if err := k.Server.GenesisWithInput(ctx, bytes.NewReader(derived), "repair", "--new-keys", "--from-workstation"); err != nil {
		return err
	}
	return k.inspect(ctx)
}

func (k *keyReplacement) replaceOnServer(ctx context.Context, keyFile string) error {
	status, err := api.KeysShow.Do(ctx, k.Client, api.None{})
	if err != nil {
		return err
	}
	if err := status.Refusal(); err != nil {
		return err
	}
	unreachable, err := k.nodes.connect(ctx, func(string) bool { return true })
	if err != nil {
		return err
	}
	fmt.Fprint(k.Stderr, keyprogress.DescribeCost(status))
	if len(unreachable) > 0 {
		fmt.Fprintf(k.Stderr, "These nodes keep their containers, but lose their databases on other nodes until you rejoin them: %s.\n",
			strings.Join(unreachable, ", "))
	}
	if err := k.Confirm(ctx, "replace every key of the mesh on "+k.Server.Host.Destination+"?"); err != nil {
		return err
	}
	if _, err := os.Stat(keyFile); errors.Is(err, fs.ErrNotExist) {
		if err := writeNewRecoveryKey(keyFile, k.Server.Operator.Mesh); err != nil {
			return err
		}
	}
	key, err := backups.ReadRecoveryKey(ctx, k.App, keyFile)
	if err != nil {
		return err
	}
	k.announce("replacing the keys")
	if err := k.startRepair(ctx, key); err != nil {
		return err
	}
	return k.connect(ctx)
}

// complete does what follows the server's part. The pending key's file marks that as unfinished, so it is renamed last.
func (k *keyReplacement) complete(ctx context.Context, pending string) error {
	if err := k.rejoinNodes(ctx); err != nil {
		return err
	}
	left, problems := k.AwaitCredentials(ctx)
	if ctx.Err() != nil {
		return problems
	}
	problems = errors.Join(problems, k.backUp(ctx))
	keyFile, err := k.keepRecoveryKey(ctx, pending)
	if err != nil {
		return errors.Join(problems, err)
	}
	err = k.PrintResult(keysResult{RecoveryKeyFile: keyFile, Nodes: left}, func() {
		fmt.Fprintf(k.Stdout, "\nthe mesh has new keys\n%s\n", keyprogress.LeftToReplace)
		for _, node := range left {
			if node.State == api.KeysAwaitRejoin {
				fmt.Fprintf(k.Stdout, "%s still trusts the old keys; when it is reachable, run: mesh setup USER@HOST --join %[1]s\n", node.Node)
			} else {
				fmt.Fprintf(k.Stdout, "%s: %s\n", node.Node, node.Message)
			}
		}
	})
	if keyFile != "" {
		k.askToMoveRecoveryKey(keyFile)
		fmt.Fprintln(k.Stderr, "Keep the old recovery key too: the mesh's old backups need it.")
	}
	return errors.Join(problems, err)
}

// rejoinNodes continues after a node that fails, which the result then lists.
func (k *keyReplacement) rejoinNodes(ctx context.Context) error {
	status, err := api.KeysShow.Do(ctx, k.Client, api.None{})
	if err != nil {
		return err
	}
	awaits := func(node string) bool { return awaitsRejoin(status, node) }
	if len(k.nodes.servers) == 0 {
		if _, err := k.nodes.connect(ctx, awaits); err != nil {
			return err
		}
	}
	_, err = k.nodes.rejoin(ctx, awaits)
	return err
}

func awaitsRejoin(status api.KeyStatus, node string) bool {
	return slices.ContainsFunc(status.Nodes, func(n api.NodeKeyStatus) bool { return n.Node == node && n.State == api.KeysAwaitRejoin })
}

// AwaitCredentials waits for the nodes that trust the new keys, and returns the others. When one node joins, only its own
// failure is an error.
func (s *ServerSetup) AwaitCredentials(ctx context.Context) ([]api.NodeKeyStatus, error) {
	s.announce("giving the modules new credentials")
	ctx, cancel := context.WithTimeout(ctx, max(s.Timeout, keyprogress.Timeout))
	defer cancel()
	left, failures, err := keyprogress.Await(ctx, s.Client, func(line string) { fmt.Fprintln(s.Stderr, " ", line) })
	if err != nil {
		return nil, err
	}
	var hints []string
	for _, failure := range failures {
		if s.Join != "" && failure.Node != s.Join {
			fmt.Fprintln(s.Stderr, "warning:", failure.Message)
			continue
		}
		hints = append(hints, failure.Message)
	}
	if len(hints) > 0 {
		return left, &cli.ExitError{Code: cli.ExitPartly, Message: "the keys are replaced, but some modules have failed", Hints: hints}
	}
	return left, nil
}

func (k *keyReplacement) backUp(ctx context.Context) error {
	status, err := api.BackupStatusShow.Do(ctx, k.Client, api.None{})
	if err != nil {
		return err
	}
	if status.Location == "" {
		return nil
	}
	k.announce("backing up the mesh to %s", status.Location)
	ctx, cancel := context.WithTimeout(ctx, max(k.Timeout, keyprogress.Timeout))
	defer cancel()
	if err := backups.RunBackups(ctx, k.quietly(), k.Client, api.BackupModuleIn{Module: api.MeshBackups}); err != nil {
		return &cli.ExitError{Code: cli.ExitPartly, Message: "the keys are replaced, but no backup has them yet: " + err.Error(), Hints: []string{"mesh backup run"}}
	}
	return nil
}

// keepRecoveryKey returns the pending key's final file, or deletes it if the mesh does not use it.
func (k *keyReplacement) keepRecoveryKey(ctx context.Context, pending string) (string, error) {
	key, err := backups.ReadRecoveryKey(ctx, k.App, pending)
	if err != nil {
		return "", err
	}
	backups, err := api.BackupShow.Do(ctx, k.Client, api.None{})
	if err != nil {
		return "", err
	}
	if backups.Key == nil {
		return "", os.Remove(pending)
	}
	final := recoveryKeyFile(k.store, k.Name, k.Server.Operator.Fingerprint)
	if backups.Key.Recipient != key.Recipient() { // some backups may still be for it
		unused := pending + ".earlier"
		fmt.Fprintf(k.Stderr, "warning: the mesh has another recovery key than this run's, which is now in %s\n", unused)
		return "", os.Rename(pending, unused)
	}
	return final, os.Rename(pending, final)
}
