package pki

import (
	"bytes"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/hpke"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/mesh-control/mesh/schema"
)

// cipherSuite returns the KDF and AEAD of the fixed HPKE suite: DHKEM(X25519, HKDF-SHA256), HKDF-SHA256,
// ChaCha20-Poly1305.
func cipherSuite() (hpke.KDF, hpke.AEAD) { return hpke.HKDFSHA256(), hpke.ChaCha20Poly1305() }

// NewSealingKey generates an X25519 key pair. Each key is 32 bytes.
func NewSealingKey() (private, public []byte, err error) {
	key, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return nil, nil, fmt.Errorf("generate sealing key: %w", err)
	}
	return key.Bytes(), key.PublicKey().Bytes(), nil
}

// KeyFingerprint returns the SHA-256 of a public key as "sha256:<hex>".
func KeyFingerprint(public []byte) string {
	sum := sha256.Sum256(public)
	return "sha256:" + hex.EncodeToString(sum[:])
}

// SealInfo returns the HPKE info string that binds a sealed value to one secret of one module on one node.
// version distinguishes successive values of the secret.
func SealInfo(mesh, node, fingerprint, module, secret, version string) string {
	return strings.Join([]string{"mesh-seal/1", mesh, node, fingerprint, module, secret, version}, "\n")
}

// Seal encrypts plaintext to an X25519 public key with HPKE. Decryption succeeds only with the same info
// string; see [SealInfo].
func Seal(public []byte, info string, plaintext []byte) (schema.Sealed, error) {
	raw, err := ecdh.X25519().NewPublicKey(public)
	if err != nil {
		return schema.Sealed{}, fmt.Errorf("encrypt secret: invalid recipient key: %w", err)
	}
	key, err := hpke.NewDHKEMPublicKey(raw)
	if err != nil {
		return schema.Sealed{}, fmt.Errorf("encrypt secret: invalid recipient key: %w", err)
	}
	kdf, aead := cipherSuite()
	data, err := hpke.Seal(key, kdf, aead, []byte(info), plaintext)
	if err != nil {
		return schema.Sealed{}, fmt.Errorf("encrypt secret to the recipient's key: %w", err)
	}
	return schema.Sealed{Recipient: KeyFingerprint(public), Info: info, Data: data}, nil
}

// ErrOpen means that a sealed value cannot be decrypted: it was sealed to another key or for another purpose,
// or was tampered with.
var ErrOpen = errors.New("cannot decrypt the sealed value with this node's key")

// Open decrypts a sealed value with the X25519 private key. The caller must check that sealed.Info names the
// expected secret, or one sealed value could be substituted for another.
func Open(private []byte, sealed schema.Sealed) ([]byte, error) {
	raw, err := ecdh.X25519().NewPrivateKey(private)
	if err != nil {
		return nil, fmt.Errorf("decrypt sealed value: invalid private key: %w", err)
	}
	if sealed.Recipient != KeyFingerprint(raw.PublicKey().Bytes()) {
		return nil, fmt.Errorf("%w: the value is encrypted for a different key, with fingerprint %s", ErrOpen, sealed.Recipient)
	}
	key, err := hpke.NewDHKEMPrivateKey(raw)
	if err != nil {
		return nil, fmt.Errorf("decrypt sealed value: invalid private key: %w", err)
	}
	kdf, aead := cipherSuite()
	plaintext, err := hpke.Open(key, kdf, aead, []byte(sealed.Info), sealed.Data)
	if err != nil {
		return nil, ErrOpen
	}
	return plaintext, nil
}

// ErrSignature means that a declaration was not signed by the mesh's declaration key.
var ErrSignature = errors.New("the declaration is not signed by this mesh's declaration key")

// SignDeclaration sets Signature to a signature over the canonical encoding of the other fields.
func SignDeclaration(key ed25519.PrivateKey, declaration *schema.Declaration) error {
	message, err := signingPayload(*declaration)
	if err != nil {
		return err
	}
	declaration.Signature = ed25519.Sign(key, message)
	return nil
}

// VerifyDeclaration returns [ErrSignature] unless the declaration's signature is valid for the public key.
func VerifyDeclaration(key ed25519.PublicKey, declaration schema.Declaration) error {
	message, err := signingPayload(declaration)
	if err != nil {
		return err
	}
	if len(key) != ed25519.PublicKeySize || !ed25519.Verify(key, message, declaration.Signature) {
		return ErrSignature
	}
	return nil
}

// signingPayload returns the bytes to sign. A prefix provides domain separation, so that a signature over
// other data is never valid for a declaration.
func signingPayload(declaration schema.Declaration) ([]byte, error) {
	declaration.Signature = nil
	body, err := schema.Canonical(declaration)
	if err != nil {
		return nil, fmt.Errorf("encode declaration for node %s: %w", declaration.Node, err)
	}
	return withSigningPrefix(body), nil
}

func withSigningPrefix(body []byte) []byte {
	return bytes.Join([][]byte{[]byte("mesh-declaration/1"), body}, []byte{0})
}

// SignCanonicalDeclaration returns the signature of a declaration, given its canonical JSON without a signature.
func SignCanonicalDeclaration(key ed25519.PrivateKey, body []byte) []byte {
	return ed25519.Sign(key, withSigningPrefix(body))
}
