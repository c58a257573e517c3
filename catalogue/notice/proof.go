package notice

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"strings"
)

// webhookAuth holds the signatures and token that authenticate a request.
type webhookAuth struct {
	signatures         [][]byte // signatures from the request headers; each must be the HMAC-SHA256 of one of signedMessages
	signedMessages     [][]byte
	token              *string
	standardMessage    []byte // the signed "<id>.<timestamp>.<body>"; nil without Standard Webhooks headers
	standardSignatures [][]byte
}

func parseAuthHeaders(header http.Header, body, jsonPayload []byte) webhookAuth {
	p := webhookAuth{signedMessages: [][]byte{body, jsonPayload}}
	for _, name := range []string{"X-Hub-Signature-256", "X-Gitea-Signature", "X-Forgejo-Signature"} {
		if value := header.Get(name); value != "" {
			signature, _ := hex.DecodeString(strings.TrimPrefix(value, "sha256="))
			p.signatures = append(p.signatures, signature)
		}
	}
	// Bitbucket signs with SHA-256 in the header in which GitHub and Gitea also send a SHA-1 signature.
	if value, ok := strings.CutPrefix(header.Get("X-Hub-Signature"), "sha256="); ok {
		signature, _ := hex.DecodeString(value)
		p.signatures = append(p.signatures, signature)
	}
	if value := header.Get("X-Gitlab-Token"); value != "" {
		p.token = &value
	}
	if value := header.Get("Webhook-Signature"); value != "" {
		p.standardMessage = append([]byte(header.Get("Webhook-Id")+"."+header.Get("Webhook-Timestamp")+"."), body...)
		for field := range strings.FieldsSeq(value) {
			if encoded, ok := strings.CutPrefix(field, "v1,"); ok {
				signature, _ := base64.StdEncoding.DecodeString(encoded)
				p.standardSignatures = append(p.standardSignatures, signature)
			}
		}
	}
	return p
}

func (p webhookAuth) hasSignatureOrToken() bool {
	return len(p.signatures) > 0 || p.token != nil || p.standardMessage != nil
}

// Verify reports whether secret authenticates the webhook. Comparisons run in constant time.
func (n *Notice) Verify(secret string) bool {
	p := n.proofs
	valid := 1
	if !p.hasSignatureOrToken() || secret == "" {
		valid = 0
	}
	for _, signature := range p.signatures {
		matched := 0
		for _, message := range p.signedMessages {
			matched |= constantTimeEqual(signature, hmacSHA256([]byte(secret), message))
		}
		valid &= matched
	}
	if p.token != nil {
		// Compare fixed-size hashes, so that timing does not leak the secret's length.
		valid &= constantTimeEqual(hmacSHA256(nil, []byte(*p.token)), hmacSHA256(nil, []byte(secret)))
	}
	if p.standardMessage != nil {
		key, matched := standardWebhooksKey(secret), 0
		for _, signature := range p.standardSignatures {
			matched |= constantTimeEqual(signature, hmacSHA256(key, p.standardMessage))
		}
		if key == nil {
			matched = 0
		}
		valid &= matched
	}
	return valid == 1
}

func constantTimeEqual(a, b []byte) int { return subtle.ConstantTimeCompare(a, b) }

func hmacSHA256(key, message []byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write(message)
	return mac.Sum(nil)
}
