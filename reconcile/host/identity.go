package host

import (
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/pki"
)

// Identity holds a node's keys. The private keys never leave the machine.
type Identity struct {
	Signing ed25519.PrivateKey
	Sealing []byte // X25519 private key
	public  []byte
	retired [][]byte // earlier sealing keys; see [ReplaceIdentity]
}

// PublicIdentity holds the public keys that a node presents when it joins.
type PublicIdentity struct {
	Node        string `json:"node"`
	Identity    []byte `json:"identity"`    // ed25519 public key
	Sealing     []byte `json:"sealing"`     // X25519 public key
	Fingerprint string `json:"fingerprint"` // fingerprint of the public sealing key
}

const (
	identityFile = "identity.key"
	sealingFile  = "sealing.key"
	pemType      = "MESH KEY"
)

// Fingerprint returns the fingerprint of the public sealing key.
func (i Identity) Fingerprint() string { return pki.KeyFingerprint(i.public) }

// Public returns the public keys.
func (i Identity) Public(node string) PublicIdentity {
	public, _ := i.Signing.Public().(ed25519.PublicKey)
	return PublicIdentity{Node: node, Identity: public, Sealing: i.public, Fingerprint: i.Fingerprint()}
}

// LoadIdentity reads the node's keys and generates any that are missing. An unreadable key file is an error
// and is never overwritten, because secrets sealed to that key may exist nowhere else.
func LoadIdentity(layout Layout) (Identity, error) {
	if err := os.MkdirAll(layout.statePath("identity"), 0o700); err != nil {
		return Identity{}, err
	}
	seed, err := loadOrGenerateKey(layout.statePath("identity", identityFile), func() ([]byte, error) {
		_, key, err := ed25519.GenerateKey(rand.Reader)
		if err != nil {
			return nil, err
		}
		return key.Seed(), nil
	})
	if err != nil {
		return Identity{}, err
	}
	sealing, err := loadOrGenerateKey(layout.statePath("identity", sealingFile), func() ([]byte, error) {
		private, _, err := pki.NewSealingKey()
		return private, err
	})
	if err != nil {
		return Identity{}, err
	}
	key, err := ecdh.X25519().NewPrivateKey(sealing)
	if err != nil {
		return Identity{}, fmt.Errorf("parse this node's sealing key: %w", err)
	}
	retired, err := loadRetiredKeys(layout)
	if err != nil {
		return Identity{}, err
	}
	return Identity{Signing: ed25519.NewKeyFromSeed(seed), Sealing: sealing, public: key.PublicKey().Bytes(), retired: retired}, nil
}

// checkNodeKeysExist returns an error if one of the node's private keys is missing. Generating a new key
// would not help, because it could not decrypt the node's secrets. The operator must restore the key or
// rejoin the node.
//
// The check is skipped until the node receives its first declaration. A node that rejoins passes it, because
// joining generates the missing keys first.
func checkNodeKeysExist(layout Layout) error {
	if _, err := os.Stat(layout.statePath(declarationFile)); err != nil {
		return nil //nolint:nilerr // without a declaration, nothing is sealed to this node
	}
	for _, file := range []string{identityFile, sealingFile} {
		name := layout.statePath("identity", file)
		if _, err := os.Stat(name); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("node key %s is missing: restore it from a backup, or let the node join again", name)
		}
	}
	return nil
}

// IdentityFiles returns the paths of the node's key files, for backups.
func (l Layout) IdentityFiles() []string {
	return []string{l.statePath("identity", identityFile), l.statePath("identity", sealingFile)}
}

func loadOrGenerateKey(name string, generate func() ([]byte, error)) ([]byte, error) {
	key, err := readKey(name)
	if !errors.Is(err, fs.ErrNotExist) {
		return key, err
	}
	if key, err = generate(); err != nil {
		return nil, fmt.Errorf("generate node key file %s: %w", name, err)
	}
	return key, writeKey(name, key)
}

func writeKey(name string, key []byte) error {
	return files.Write(name, pem.EncodeToMemory(&pem.Block{Type: pemType, Bytes: key}), 0o600, files.KeepOwner)
}

func readKey(name string) ([]byte, error) {
	text, err := os.ReadFile(name)
	if err != nil {
		return nil, fmt.Errorf("read node key file: %w", err)
	}
	block, _ := pem.Decode(text)
	if block == nil || block.Type != pemType || len(block.Bytes) != 32 {
		return nil, fmt.Errorf("%s is not a valid key and was left unchanged: restore it from a backup, or move it away and let the node join again", name)
	}
	return block.Bytes, nil
}
