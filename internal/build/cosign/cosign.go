// Package cosign verifies the signatures that `cosign sign --key` creates, in the classic and the bundle format.
//
// It uses the signature library that cosign itself uses. sigstore-go would add clients for transparency logs, certificate
// authorities and TUF, none of which a signature with a known key needs.
package cosign

import (
	"bytes"
	"crypto"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/secure-systems-lab/go-securesystemslib/dsse"
	"github.com/sigstore/sigstore/pkg/cryptoutils"
	"github.com/sigstore/sigstore/pkg/signature"
	"github.com/sigstore/sigstore/pkg/signature/options"
	"github.com/sigstore/sigstore/pkg/signature/payload"
)

const (
	signatureAnnotation = "dev.cosignproject.cosign/signature"
	statementType       = "application/vnd.in-toto+json"
	signPredicate       = "https://sigstore.dev/cosign/sign/v1"
)

var (
	errMalformed   = errors.New("its signature is malformed")
	errOtherKey    = errors.New("it is signed with another key")
	errOtherImage  = errors.New("its signature is for another image")
	errAttestation = errors.New("it has an attestation, which is not a signature")
)

// Verify returns nil if a layer of a signature's manifest shows that one of the PEM keys signed the image with the given digest.
func Verify(keys []string, digest string, annotations map[string]string, content []byte) error {
	encoded, isClassic := annotations[signatureAnnotation]
	if !isClassic {
		return verifyBundle(keys, digest, content)
	}
	if err := verifyMessage(keys, encoded, content); err != nil {
		return err
	}
	var signed payload.SimpleContainerImage
	if json.Unmarshal(content, &signed) != nil || signed.Critical.Type != payload.CosignSignatureType {
		return errMalformed
	}
	return checkSubjects(digest, signed.Critical.Image.DockerManifestDigest)
}

func verifyBundle(keys []string, digest string, content []byte) error {
	var bundle struct{ DSSEEnvelope dsse.Envelope }
	if json.Unmarshal(content, &bundle) != nil {
		return errMalformed
	}
	envelope := bundle.DSSEEnvelope
	body, err := envelope.DecodeB64Payload()
	if err != nil || envelope.PayloadType != statementType || len(envelope.Signatures) != 1 {
		return errMalformed
	}
	if err := verifyMessage(keys, envelope.Signatures[0].Sig, dsse.PAE(statementType, body)); err != nil {
		return err
	}
	var statement struct {
		PredicateType string
		Subject       []struct{ Digest map[string]string }
	}
	if json.Unmarshal(body, &statement) != nil {
		return errMalformed
	}
	if statement.PredicateType != signPredicate { // such as the report of a failed scan
		return errAttestation
	}
	var subjects []string
	for _, subject := range statement.Subject {
		subjects = append(subjects, "sha256:"+subject.Digest["sha256"])
	}
	return checkSubjects(digest, subjects...)
}

func checkSubjects(digest string, subjects ...string) error {
	if !slices.Contains(subjects, digest) {
		return errOtherImage
	}
	return nil
}

// algorithms lists what versions of cosign use: SHA-256 or the curve's own hash, and both variants of Ed25519.
var algorithms = []func(crypto.PublicKey) (signature.Verifier, error){
	func(key crypto.PublicKey) (signature.Verifier, error) {
		return signature.LoadVerifier(key, crypto.SHA256)
	},
	func(key crypto.PublicKey) (signature.Verifier, error) {
		return signature.LoadDefaultVerifier(key, options.WithED25519ph())
	},
}

func verifyMessage(keys []string, encodedSignature string, message []byte) error {
	raw, err := base64.StdEncoding.DecodeString(encodedSignature)
	if err != nil {
		return errMalformed
	}
	for _, text := range keys {
		key, err := cryptoutils.UnmarshalPEMToPublicKey([]byte(text))
		if err != nil {
			return fmt.Errorf("read a trusted key: %w", err)
		}
		for _, load := range algorithms {
			if verifier, err := load(key); err == nil && verifier.VerifySignature(bytes.NewReader(raw), bytes.NewReader(message)) == nil {
				return nil
			}
		}
	}
	return errOtherKey
}
