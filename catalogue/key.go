package catalogue

import (
	"crypto/ecdh"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/mesh-control/mesh/internal/pki"
)

// Key is a catalogue instance's X25519 key pair. Repository secrets are sealed (encrypted) to its 32-byte
// public key.
type Key struct {
	private, Public []byte
	Fingerprint     string
}

// NewKey generates a key pair for a catalogue instance. The key is not written to disk.
func NewKey() (Key, error) {
	private, public, err := pki.NewSealingKey()
	return Key{private: private, Public: public, Fingerprint: pki.KeyFingerprint(public)}, err
}

// LoadKey reads the key at path, creating it if the file does not exist. It never overwrites an invalid file,
// because secrets may still be sealed to the original key.
func LoadKey(path string) (Key, error) {
	private, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return createKeyFile(path)
	}
	if err != nil {
		return Key{}, fmt.Errorf("read the catalogue's private key file: %w", err)
	}
	parsed, err := ecdh.X25519().NewPrivateKey(private)
	if err != nil {
		return Key{}, fmt.Errorf("read the catalogue's key: %s is not a valid key; "+
			"restore it, or remove it and set the repository credentials again", path)
	}
	public := parsed.PublicKey().Bytes()
	return Key{private: private, Public: public, Fingerprint: pki.KeyFingerprint(public)}, nil
}

// createKeyFile writes a new key to a temporary file and hard-links it to path. If two processes race, one
// link succeeds and both use that key.
func createKeyFile(path string) (Key, error) {
	key, err := NewKey()
	if err != nil {
		return Key{}, err
	}
	if err = os.MkdirAll(filepath.Dir(path), 0o700); err == nil {
		err = createNewFileAtomically(path, key.private)
	}
	if errors.Is(err, os.ErrExist) {
		return LoadKey(path)
	}
	if err != nil {
		return Key{}, fmt.Errorf("write the catalogue's private key file: %w", err)
	}
	return key, nil
}

func createNewFileAtomically(path string, data []byte) error {
	file, err := os.CreateTemp(filepath.Dir(path), ".key-") // created with mode 0600
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	_, err = file.Write(data)
	if err = errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	return os.Link(file.Name(), path)
}
