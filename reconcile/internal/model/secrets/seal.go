package secrets

import (
	"context"
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/schema"
)

// Origins record how a stored secret got its value.
const (
	OriginGenerated = "generated"
	OriginGiven     = "given"
)

// ErrNoNode is returned when sealing to a node that does not exist.
var ErrNoNode = errors.New("no such node")

// recipientNode is a node and the public key that its secrets are encrypted to. The key cannot change during
// the transaction, because lockNodeAndReadSealingKey locks the node's row.
type recipientNode struct {
	node, fingerprint string
	address           string // see [issueFunc]
	key               []byte
}

func lockNodeAndReadSealingKey(ctx context.Context, tx pgx.Tx, node string) (recipientNode, error) {
	r := recipientNode{node: node}
	err := tx.QueryRow(ctx, `SELECT trim(address || ' ' || public_address), fingerprint, sealing_key FROM mesh.nodes WHERE name = $1 FOR SHARE`, node).
		Scan(&r.address, &r.fingerprint, &r.key)
	if errors.Is(err, pgx.ErrNoRows) {
		return r, fmt.Errorf("read the public encryption key of node %s: %w", node, ErrNoNode)
	}
	if err != nil {
		return r, fmt.Errorf("read the public encryption key of node %s: %w", node, err)
	}
	if pki.KeyFingerprint(r.key) != r.fingerprint {
		return r, fmt.Errorf("encrypt secret for node %s: the node's key does not match its fingerprint", node)
	}
	return r, nil
}

// sealValue encrypts a module's secret to the node's public key. The ciphertext is valid only for this mesh,
// node, key, module, secret name and version.
func (s *Secrets) sealValue(r recipientNode, module, name string, version int, plaintext []byte) (schema.Sealed, error) {
	info := pki.SealInfo(s.config.Mesh, r.node, r.fingerprint, module, name, strconv.Itoa(version))
	sealed, err := pki.Seal(r.key, info, plaintext)
	if err != nil {
		return sealed, fmt.Errorf("encrypt secret %s for module %s on node %s: %w", name, module, r.node, err)
	}
	return sealed, nil
}

// generateSecret returns 32 random bytes as URL-safe base64, which needs no quoting.
func generateSecret() string {
	var value [32]byte
	_, _ = rand.Read(value[:]) // never fails
	return base64.RawURLEncoding.EncodeToString(value[:])
}

// generateKeyPair returns a new X25519 key pair in WireGuard's base64 format.
func generateKeyPair() (private, public string, err error) {
	key, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return "", "", fmt.Errorf("generate key pair: %w", err)
	}
	return base64.StdEncoding.EncodeToString(key.Bytes()), base64.StdEncoding.EncodeToString(key.PublicKey().Bytes()), nil
}
