package schema

import (
	"crypto/sha256"
	"encoding/hex"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
)

// Encode is like [Canonical], but leaves keys unsorted and numbers as written. It is faster, and enough for storing v.
func Encode(v any) ([]byte, error) {
	data, err := json.Marshal(v, jsonv1.DefaultOptionsV1(),
		json.FormatNilSliceAsNull(false), json.FormatNilMapAsNull(false))
	if err != nil {
		return nil, fmt.Errorf("encode %T as JSON: %w", v, err)
	}
	return data, nil
}

// Canonical encodes v as canonical JSON (RFC 8785), so equal values always produce the same bytes. Nil slices
// and maps are encoded like empty ones.
func Canonical(v any) ([]byte, error) {
	data, err := Encode(v)
	if err != nil {
		return nil, err
	}
	text := jsontext.Value(data)
	if err := text.Canonicalize(); err != nil {
		return nil, fmt.Errorf("encode %T as canonical JSON: %w", v, err)
	}
	return text, nil
}

// Digest returns the SHA-256 of data in the form "sha256:<lower-case hex>".
func Digest(data []byte) string {
	sum := sha256.Sum256(data)
	return "sha256:" + hex.EncodeToString(sum[:])
}

// HashDeclaration returns the digest of the canonical declaration without its epoch, generation, hash, retries, trials
// and signature, so the same desired state always has the same hash.
func HashDeclaration(d Declaration) (string, error) {
	data, err := Canonical(HashedContent(d))
	if err != nil {
		return "", err
	}
	return Digest(data), nil
}

// HashedContent returns the value that [HashDeclaration] encodes.
func HashedContent(d Declaration) any {
	d.Retries = nil
	d.Trials = nil
	return struct {
		Declaration
		Epoch      *int64  `json:"epoch,omitempty"`
		Generation *int64  `json:"generation,omitempty"`
		Hash       *string `json:"hash,omitempty"`
		Signature  []byte  `json:"signature,omitempty"`
	}{Declaration: d}
}
