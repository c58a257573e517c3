package host

import (
	"crypto/ed25519"
	"errors"
	"fmt"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/schema"
)

// ErrRefused is wrapped by every error that rejects a declaration as invalid.
var ErrRefused = errors.New("declaration refused")

// ErrOld means that a declaration is older than one already seen. The host acknowledges and ignores it.
var ErrOld = errors.New("declaration is older than the one applied")

// Verifier checks that a declaration is authentic, current and addressed to this node.
type Verifier struct {
	Node string
	Key  ed25519.PublicKey
	// Epoch, Generation and Hash of the newest declaration seen.
	Epoch, Generation int64
	Hash              string
}

// Verify strictly decodes a declaration and checks its signature, node, epoch and generation, in that order.
func (v Verifier) Verify(name string, data []byte) (schema.Declaration, error) {
	parsed, err := schema.ParseDeclaration(name, data)
	if err != nil {
		return schema.Declaration{}, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	d := *parsed
	if err := pki.VerifyDeclaration(v.Key, d); err != nil {
		return d, fmt.Errorf("%w: %w", ErrRefused, err)
	}
	if d.Node != v.Node {
		return d, fmt.Errorf("%w: it is for node %q, but this node is %q", ErrRefused, d.Node, v.Node)
	}
	if d.Schema > schema.Version {
		return d, fmt.Errorf("%w: it uses schema %d, but this host supports up to %d", ErrRefused, d.Schema, schema.Version)
	}
	if d.Hash == "" {
		if d.Hash, err = schema.HashDeclaration(d); err != nil {
			return d, fmt.Errorf("%w: %w", ErrRefused, err)
		}
	}
	switch {
	case d.Epoch < v.Epoch, d.Epoch == v.Epoch && d.Generation < v.Generation:
		return d, fmt.Errorf("%w: got generation %d of epoch %d, already saw generation %d of epoch %d", ErrOld, d.Generation, d.Epoch, v.Generation, v.Epoch)
	case d.Epoch == v.Epoch && d.Generation == v.Generation && v.Hash != "" && d.Hash != v.Hash:
		return d, fmt.Errorf("%w: two different declarations are signed as generation %d: %s and %s", ErrRefused, d.Generation, v.Hash, d.Hash)
	}
	return d, nil
}
