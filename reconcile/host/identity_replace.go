package host

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/schema"
)

// retiredKeyPrefix starts the names of the files with a node's replaced sealing keys.
const retiredKeyPrefix = "retired-"

// ReplaceIdentity gives a stopped host the keys in another layout. The host keeps its old sealing key, because the versions that
// it runs or rolls back to are sealed to that. ReplaceIdentity can be repeated after an interruption.
func ReplaceIdentity(layout, from Layout) error {
	old, err := LoadIdentity(layout)
	if err != nil {
		return err
	}
	next, err := LoadIdentity(from)
	if err != nil {
		return err
	}
	if !bytes.Equal(old.Sealing, next.Sealing) {
		retired := retiredKeyPrefix + strings.TrimPrefix(old.Fingerprint(), "sha256:") + ".key"
		if err := writeKey(layout.statePath("identity", retired), old.Sealing); err != nil {
			return err
		}
	}
	if err := writeKey(layout.statePath("identity", identityFile), next.Signing.Seed()); err != nil {
		return err
	}
	return writeKey(layout.statePath("identity", sealingFile), next.Sealing)
}

func loadRetiredKeys(layout Layout) (keys [][]byte, _ error) {
	dir := layout.statePath("identity")
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list the node's keys: %w", err)
	}
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), retiredKeyPrefix) {
			continue
		}
		key, err := readKey(filepath.Join(dir, entry.Name()))
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// openDeclared decrypts a value of a declaration, which may be older than the node's present key.
func (i Identity) openDeclared(sealed schema.Sealed) ([]byte, error) {
	value, err := pki.Open(i.Sealing, sealed)
	if !errors.Is(err, pki.ErrOpen) {
		return value, err
	}
	for _, key := range i.retired {
		if value, err := pki.Open(key, sealed); err == nil {
			return value, nil
		}
	}
	return nil, err
}
