package provenance

import (
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/secure-systems-lab/go-securesystemslib/dsse"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/schema"
)

// Errors for an envelope that fails verification.
var (
	ErrAltered    = errors.New("the provenance was altered after it was signed")
	ErrUnknownKey = errors.New("the provenance is signed with a key this mesh never issued")
	ErrWithdrawn  = errors.New("the provenance is signed with a key that was withdrawn before the build was recorded")
)

// Key is a builder's public signing key. Withdrawn is the time at which the key was revoked, or zero if it is
// still in use.
type Key struct {
	Builder   string
	Public    ed25519.PublicKey
	Withdrawn time.Time
}

// Sign signs a statement and returns its DSSE envelope as JSON.
func Sign(key ed25519.PrivateKey, statement Statement) ([]byte, error) {
	body, err := schema.Canonical(statement)
	if err != nil {
		return nil, fmt.Errorf("encode provenance: %w", err)
	}
	public, _ := key.Public().(ed25519.PublicKey)
	return schema.Canonical(dsse.Envelope{
		PayloadType: MediaTypeStatement, Payload: base64.StdEncoding.EncodeToString(body),
		Signatures: []dsse.Signature{{
			KeyID: pki.KeyFingerprint(public),
			Sig:   base64.StdEncoding.EncodeToString(ed25519.Sign(key, dsse.PAE(MediaTypeStatement, body))),
		}},
	})
}

// Open verifies an envelope and returns its statement and signing key. The signing key must be one of keys,
// and must have been in use when the build was recorded. A key withdrawn after that time is still accepted.
//
// Signature errors wrap [ErrAltered], [ErrUnknownKey] or [ErrWithdrawn].
func Open(envelope []byte, keys []Key, recorded time.Time) (Statement, Key, error) {
	var e dsse.Envelope
	if err := json.Unmarshal(envelope, &e); err != nil {
		return Statement{}, Key{}, fmt.Errorf("%w: invalid DSSE envelope: %w", ErrAltered, err)
	}
	body, err := e.DecodeB64Payload()
	if err != nil || len(e.Signatures) == 0 {
		return Statement{}, Key{}, fmt.Errorf("%w: the DSSE envelope has an invalid payload or no signature", ErrAltered)
	}
	key, err := verifySignatures(e, dsse.PAE(e.PayloadType, body), keys)
	if err != nil {
		return Statement{}, Key{}, err
	}
	if !key.Withdrawn.IsZero() && recorded.After(key.Withdrawn) {
		return Statement{}, key, fmt.Errorf("%w: the key for builder %s was withdrawn at %s", ErrWithdrawn, key.Builder, key.Withdrawn.UTC().Format(time.RFC3339))
	}
	var s Statement
	if err := json.Unmarshal(body, &s); err != nil || e.PayloadType != MediaTypeStatement {
		return Statement{}, key, fmt.Errorf("builder %s signed a payload that is not an in-toto statement (payload type %s)", key.Builder, e.PayloadType)
	}
	if s.Type != StatementType || s.PredicateType != PredicateType || s.Predicate.BuildDefinition.BuildType != BuildType {
		return Statement{}, key, fmt.Errorf("builder %s signed an unsupported kind of provenance statement (predicate type %s, build type %s)",
			key.Builder, s.PredicateType, s.Predicate.BuildDefinition.BuildType)
	}
	return s, key, nil
}

// Decode returns the statement in an envelope without checking its signature. The caller must have fetched the envelope by the
// digest of one that was verified.
func Decode(envelope []byte) (s Statement, _ error) {
	var e dsse.Envelope
	if err := json.Unmarshal(envelope, &e); err != nil {
		return s, fmt.Errorf("decode the DSSE envelope: %w", err)
	}
	body, err := e.DecodeB64Payload()
	if err != nil {
		return s, fmt.Errorf("decode the DSSE envelope's payload: %w", err)
	}
	err = json.Unmarshal(body, &s)
	return s, err
}

// verifySignatures returns the first trusted key that has validly signed message. A signature's key ID could
// be forged, so it only selects which trusted key to try.
func verifySignatures(e dsse.Envelope, message []byte, keys []Key) (Key, error) {
	claimedBuilder := ""
	for _, signature := range e.Signatures {
		raw, err := base64.StdEncoding.DecodeString(signature.Sig)
		for _, key := range keys {
			if pki.KeyFingerprint(key.Public) != signature.KeyID {
				continue
			}
			claimedBuilder = key.Builder
			if err == nil && ed25519.Verify(key.Public, message, raw) {
				return key, nil
			}
		}
	}
	if claimedBuilder != "" {
		return Key{}, fmt.Errorf("%w: the signature of builder %s is invalid", ErrAltered, claimedBuilder)
	}
	return Key{}, fmt.Errorf("%w: %s", ErrUnknownKey, e.Signatures[0].KeyID)
}
