package command

import (
	"bytes"
	"crypto/ed25519"
)

// SignatureHeader is the broker message header that carries the node's signature of an [Answer]. The
// signature is not a field of Answer because older controllers reject unknown fields.
const SignatureHeader = "signature"

// Attest signs an encoded [Answer] with the node's identity key.
func Attest(identity ed25519.PrivateKey, node string, answer []byte) []byte {
	return ed25519.Sign(identity, answerSigningPayload(node, answer))
}

// Attested reports whether signature is the node's valid signature of answer.
func Attested(identity ed25519.PublicKey, node string, answer, signature []byte) bool {
	return len(identity) == ed25519.PublicKeySize && ed25519.Verify(identity, answerSigningPayload(node, answer), signature)
}

// answerSigningPayload returns the bytes to sign. They start with a domain separation prefix, because the
// identity key also signs other messages.
func answerSigningPayload(node string, answer []byte) []byte {
	return bytes.Join([][]byte{[]byte("mesh-answer/1"), []byte(node), answer}, []byte{0})
}
