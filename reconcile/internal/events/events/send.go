package events

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

// testMessageType is the type of a test message, which is not in the event log.
const testMessageType = "webhook.test"

// sender delivers events in a webhook's format. Its errors omit the URL, which can be a credential.
type sender struct {
	receiver
	signer *standardwebhooks.Webhook
	token  string
	mesh   string // the mesh's name
	clock  extension.Clock
}

func newSender(ctx context.Context, c *extension.Context, to receiver) (*sender, error) {
	s := &sender{receiver: to, clock: c.Clock}
	secret, err := c.Secrets.Resolve(ctx, signingSecretRef(to.ID))
	if err != nil {
		return nil, err
	}
	if s.signer, err = standardwebhooks.NewWebhook(string(secret)); err != nil {
		return nil, fmt.Errorf("parse the signing secret for webhook %s: %w", to.ID, err)
	}
	if to.Options.HasToken {
		token, err := c.Secrets.Resolve(ctx, tokenRef(to.ID))
		if err != nil {
			return nil, err
		}
		s.token = string(token)
	}
	version, err := api.SystemVersion.Do(ctx, c.API, api.None{})
	if err != nil {
		return nil, err
	}
	s.mesh = version.Mesh
	return s, nil
}

// send delivers the event with the given ID and [webhookPayload].
func (s *sender) send(ctx context.Context, id string, payload []byte) (err error) {
	var queued struct {
		api.Event
		Timestamp time.Time
	}
	if err := json.Unmarshal(payload, &queued); err != nil {
		return fmt.Errorf("decode a queued event: %w", err)
	}
	event := queued.Event
	event.ID, event.At = id, queued.Timestamp
	switch {
	case isForge(s.Format):
		status, _ := commitStatusOf(event) // no other event is queued
		return s.postStatus(ctx, status)
	case s.Format == api.WebhookSMTP:
		return s.sendMail(ctx, nil, s.composeMail(event, newMessage(event)))
	case s.Format == api.WebhookNtfy:
		m := newMessage(event)
		return post(ctx, s.URL, []byte(m.text(plainText)), ntfyHeaders(m, s.mesh, s.token))
	case s.Format == api.WebhookSlack && s.Options.Sentences:
		m := newMessage(event)
		if s.mesh != "" {
			m.details = append(m.details, Field{"Mesh", s.mesh})
		}
		payload, err = json.Marshal(slackMessage{Text: m.text(quoteText), Parse: "none"})
	case s.Format == api.WebhookSlack:
		payload, err = toSlackMessage(payload)
	}
	if err != nil {
		return err
	}
	now := s.clock.Now()
	signature, err := s.signer.Sign(id, now, payload)
	if err != nil {
		return fmt.Errorf("sign event for webhook delivery: %w", err)
	}
	return post(ctx, s.URL, payload, map[string]string{
		standardwebhooks.HeaderWebhookID:        id,
		standardwebhooks.HeaderWebhookTimestamp: strconv.FormatInt(now.Unix(), 10), standardwebhooks.HeaderWebhookSignature: signature,
	})
}

// post sends JSON, unless headers has another type.
func post(ctx context.Context, address string, body []byte, headers map[string]string) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
	if err != nil {
		return withoutURL(err)
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("User-Agent", "mesh")
	for name, value := range headers {
		request.Header.Set(name, value)
	}
	return withoutURL(extension.Post(request))
}

func withoutURL(err error) error {
	if failed := (*url.Error)(nil); errors.As(err, &failed) {
		return fmt.Errorf("send the request: %w", failed.Err)
	}
	return err
}

// testWebhook bypasses the queue, so that the caller sees the receiver's response.
func testWebhook(ctx context.Context, c *extension.MethodContext, in api.WebhookRef) (out api.WebhookTestOut, _ error) {
	found, err := readReceivers(ctx, c.Store, `id = $1`, in.ID)
	if err != nil {
		return out, err
	}
	if len(found) == 0 {
		return out, webhookNotFoundError(in.ID)
	}
	s, err := newSender(ctx, c.Context, found[0])
	if err != nil {
		return out, err
	}
	switch {
	case s.Format == api.WebhookHeartbeat:
		err = s.sendHeartbeat(ctx)
	case isForge(s.Format):
		if out.Commit, err = s.newestCommit(ctx, c.API); err != nil {
			return out, err
		}
		err = s.postStatus(ctx, commitStatus{commit: out.Commit, name: "mesh/test", description: "Mesh can set commit statuses"})
	default:
		data, _ := json.Marshal(map[string]string{"by": c.Caller.Name}) // neither can fail
		payload, _ := json.Marshal(webhookPayload(api.Event{Type: testMessageType, At: c.Clock.Now().UTC(), Subject: "webhook/" + in.ID, Data: data}))
		err = s.send(ctx, "test_"+rand.Text(), payload)
	}
	if err != nil {
		return out, &api.Error{
			Code: api.CodeBlocked, Message: fmt.Sprintf("the test of webhook %s failed: %.500s", in.ID, plainText(err.Error())),
			Remedy: "check the address, the format (" + s.Format + ") and the credentials, and that the controller's machine can reach the server; " +
				"to change them, run mesh webhook rm " + in.ID + " and add it again",
		}
	}
	return out, nil
}

func (to receiver) newestCommit(ctx context.Context, caller api.Caller) (string, error) {
	watched, err := api.RepositoryList.Do(ctx, caller, api.None{})
	if err != nil {
		return "", err
	}
	repository, missing := to.findRepository(watched.Repositories)
	if missing != nil {
		return "", missing
	}
	if repository.Commit == "" {
		return "", &api.Error{Code: api.CodeBlocked, Message: "the mesh has not read a commit of " + repository.URL, Remedy: "mesh repo show " + repository.URL}
	}
	return repository.Commit, nil
}
