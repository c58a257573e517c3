package appdata

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/escrow"
	"github.com/mesh-control/mesh/reconcile/command"
)

// recipientFile, in the host's state, pins the public recovery key. No command changes it, so a controller cannot have
// secrets encrypted to a key of its own later.
const recipientFile = "recovery-key.pub"

// escrowSecrets encrypts the command's secrets to the recovery key. The backup continues without those that fail.
func (t *task) escrowSecrets() (map[string][]byte, error) {
	if t.Version == nil {
		return nil, command.Refuse(command.Malformed, "the command names no secrets")
	}
	escrowed := map[string][]byte{}
	for _, name := range slices.Sorted(maps.Keys(t.Version.Secrets)) {
		encrypted, err := t.escrowSecret(name)
		if err != nil {
			t.notes = append(t.notes, fmt.Sprintf("secret %s can be restored only on %s: %v", name, t.Node, err))
			continue
		}
		escrowed[name] = encrypted
	}
	return escrowed, nil
}

func (t *task) escrowSecret(name string) ([]byte, error) {
	sealed := t.Version.Secrets[name]
	if info, _ := pki.ParseSealInfo(sealed.Info); info.Module != t.Module || info.Secret != "secret."+name {
		return nil, errors.New("the value was sealed for another purpose")
	}
	value, err := pki.Open(t.SealingKey, sealed)
	if err != nil {
		return nil, err
	}
	encrypted, err := escrow.Encrypt(t.Version.Recipient, t.Module, name, value) // first, so that an invalid key is not pinned
	if err != nil {
		return nil, err
	}
	if err := t.pinRecipient(t.Version.Recipient); err != nil {
		return nil, err
	}
	return encrypted, nil
}

// pinRecipient stores the first recovery key, and refuses any other.
func (r *Runner) pinRecipient(recipient string) error {
	name := filepath.Join(r.StateDir, recipientFile)
	pinned, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return files.Write(name, []byte(recipient+"\n"), 0o600, files.KeepOwner)
	}
	if err != nil {
		return err
	}
	if strings.TrimSpace(string(pinned)) != recipient {
		return fmt.Errorf("the host has pinned another recovery key; if you have replaced the key, write its public key to %s there", name)
	}
	return nil
}

// UnpinRecipient lets the host accept another recovery key once.
func UnpinRecipient(stateDir string) error {
	if err := os.RemoveAll(filepath.Join(stateDir, recipientFile)); err != nil {
		return fmt.Errorf("release the pinned recovery key: %w", err)
	}
	return nil
}
