package dashboard

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"net/url"

	"github.com/mesh-control/mesh/reconcile/internal/access/signin"
)

// sealInput encrypts a form's input, so that the plan's page can carry it to the confirmation without revealing a secret.
// It returns "" for an action without a form.
func (r *request) sealInput() string {
	if r.input == nil {
		return ""
	}
	sealed := r.inputCipher().Seal(nil, nil, []byte(r.input.Encode()), []byte(r.http.URL.Path)) //nolint:gosec // the cipher chooses a random nonce
	return base64.RawURLEncoding.EncodeToString(sealed)
}

// openInput reverses [request.sealInput]. It fails for the input of another session or action.
func (r *request) openInput(sealed string) error {
	data, err := base64.RawURLEncoding.DecodeString(sealed)
	if err == nil {
		data, err = r.inputCipher().Open(nil, nil, data, []byte(r.http.URL.Path))
	}
	if err == nil {
		r.input, err = url.ParseQuery(string(data))
	}
	return err
}

// inputCipher derives its key from the session's token. Scripts cannot read that cookie, the database has only its hash,
// and every controller receives it.
func (r *request) inputCipher() cipher.AEAD {
	session, _ := r.http.Cookie(signin.SessionCookie) // the request is authenticated
	key := hmac.New(sha256.New, []byte(session.Value))
	key.Write([]byte("form input"))
	block, _ := aes.NewCipher(key.Sum(nil)) // the key has a valid length
	aead, _ := cipher.NewGCMWithRandomNonce(block)
	return aead
}
