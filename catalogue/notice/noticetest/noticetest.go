// Package noticetest builds webhook requests as GitHub, GitLab and Gitea send them. It has its own signing
// code, so that tests do not check package notice against itself.
package noticetest

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

//go:embed payloads/*.json
var payloads embed.FS

// Addresses holds the URLs that a forge reports for a repository.
type Addresses struct{ Clone, SSH, HTML string }

// Of derives a repository's clone, SSH and web URLs from one address.
func Of(address string) Addresses {
	return Addresses{Clone: address, SSH: address, HTML: strings.TrimSuffix(address, ".git")}
}

// Delivery is a webhook request from a forge.
type Delivery struct {
	Header http.Header
	Body   []byte
}

// Request returns a POST request that sends the delivery to address.
func (d Delivery) Request(ctx context.Context, address string) *http.Request {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(d.Body))
	if err != nil {
		panic(err)
	}
	request.Header = d.Header.Clone()
	return request
}

// Pushes returns a git push webhook in every supported format, keyed by the format's name.
func Pushes(a Addresses, secret string) map[string]Delivery {
	return map[string]Delivery{
		"github":           GitHub("push", a, secret),
		"github form":      githubFormPush(a, secret),
		"gitlab token":     GitLab(a, secret),
		"gitlab signed":    newSignedGitLabPushWebhook(a, secret, false),
		"gitlab both":      newSignedGitLabPushWebhook(a, secret, true),
		"gitea":            giteaPush("Gitea", a, secret),
		"forgejo":          giteaPush("Forgejo", a, secret),
		"gitea form":       giteaFormPush(a, secret),
		"generic":          Generic(a.Clone, secret),
		"generic standard": newStandardWebhooksPushRequest(a.Clone, secret),
	}
}

// GitHub returns a signed GitHub event.
func GitHub(event string, a Addresses, secret string) Delivery {
	d := newDelivery("application/json", renderPayload("github-"+event, a),
		"User-Agent", "GitHub-Hookshot/760256b", "X-GitHub-Event", event, "X-GitHub-Delivery", "72d3162e-cc78-11e3-81ab-4c9367dc0958",
		"X-GitHub-Hook-ID", "292430182")
	d.Header.Set("X-Hub-Signature-256", "sha256="+hexHMAC([]byte(secret), d.Body))
	return d
}

// githubFormPush returns a form-encoded git push webhook. GitHub signs the encoded form.
func githubFormPush(a Addresses, secret string) Delivery {
	d := encodeAsForm(GitHub("push", a, secret))
	d.Header.Set("X-Hub-Signature-256", "sha256="+hexHMAC([]byte(secret), d.Body))
	return d
}

// GitLab returns a GitLab push webhook authenticated with a secret token.
func GitLab(a Addresses, secret string) Delivery {
	return newDelivery("application/json", renderPayload("gitlab-push", a),
		"User-Agent", "GitLab/18.2.0", "X-Gitlab-Event", "Push Hook", "X-Gitlab-Instance", "https://forge.example",
		"X-Gitlab-Webhook-UUID", "13792a34-cac6-4fda-95a8-c58e00a3954e", "Idempotency-Key", "f5e57e6a-0b2b-4f4e-b0a0-8c4c5f4b2a10", "X-Gitlab-Token", secret)
}

func newSignedGitLabPushWebhook(a Addresses, secret string, withToken bool) Delivery {
	d := GitLab(a, secret)
	if !withToken {
		d.Header.Del("X-Gitlab-Token")
	}
	return signStandardWebhooks(d, secret)
}

// giteaPush returns a Gitea or Forgejo push webhook, including their Gogs and GitHub compatibility headers.
func giteaPush(forge string, a Addresses, secret string) Delivery {
	d := newDelivery("application/json", renderPayload("gitea-push", a))
	for _, prefix := range []string{forge, "Gitea", "Gogs", "GitHub"} {
		d.Header.Set("X-"+prefix+"-Event", "push")
		d.Header.Set("X-"+prefix+"-Event-Type", "push")
		d.Header.Set("X-"+prefix+"-Delivery", "f6266f16-1bf3-46a5-9ea4-602e06ead473")
	}
	signature := hexHMAC([]byte(secret), d.Body)
	d.Header.Set("X-"+forge+"-Signature", signature)
	d.Header.Set("X-Gitea-Signature", signature)
	d.Header.Set("X-Gogs-Signature", signature)
	d.Header.Set("X-Hub-Signature-256", "sha256="+signature)
	return d
}

// giteaFormPush returns a form-encoded git push webhook. Gitea signs the JSON, not the form.
func giteaFormPush(a Addresses, secret string) Delivery {
	return encodeAsForm(giteaPush("Gitea", a, secret))
}

// Generic returns a minimal git push webhook, such as a script would send.
func Generic(address, secret string) Delivery {
	body, err := json.Marshal(map[string]string{"repository": address})
	if err != nil {
		panic(err)
	}
	d := newDelivery("application/json", body)
	d.Header.Set("X-Hub-Signature-256", "sha256="+hexHMAC([]byte(secret), body))
	return d
}

func newStandardWebhooksPushRequest(address, secret string) Delivery {
	d := Generic(address, secret)
	d.Header.Del("X-Hub-Signature-256")
	return signStandardWebhooks(d, secret)
}

// signStandardWebhooks adds a Standard Webhooks signature, keyed with the base64-decoded part of the secret
// after "whsec_".
func signStandardWebhooks(d Delivery, secret string) Delivery {
	key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(secret, "whsec_"))
	if err != nil {
		panic(err)
	}
	const id, at = "f5e57e6a-0b2b-4f4e-b0a0-8c4c5f4b2a10", "1772616057"
	signature, err := hex.DecodeString(hexHMAC(key, []byte(id+"."+at+"."+string(d.Body))))
	if err != nil {
		panic(err)
	}
	d.Header.Set("webhook-id", id)
	d.Header.Set("webhook-timestamp", at)
	d.Header.Set("webhook-signature", "v1,"+base64.StdEncoding.EncodeToString(signature))
	return d
}

func encodeAsForm(d Delivery) Delivery {
	d.Body = []byte(url.Values{"payload": {string(d.Body)}}.Encode())
	d.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	return d
}

func newDelivery(contentType string, body []byte, header ...string) Delivery {
	d := Delivery{Header: http.Header{"Content-Type": {contentType}}, Body: body}
	for pair := range slices.Chunk(header, 2) {
		d.Header.Set(pair[0], pair[1])
	}
	return d
}

func renderPayload(name string, a Addresses) []byte {
	text, err := payloads.ReadFile("payloads/" + name + ".json")
	if err != nil {
		panic(err)
	}
	return []byte(strings.NewReplacer("@CLONE@", a.Clone, "@SSH@", a.SSH, "@HTML@", a.HTML).Replace(string(text)))
}

func hexHMAC(key, message []byte) string {
	m := hmac.New(sha256.New, key)
	m.Write(message)
	return hex.EncodeToString(m.Sum(nil))
}
