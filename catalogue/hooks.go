package catalogue

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/mesh-control/mesh/catalogue/notice"
)

// HooksPath is the path at which [Service.Hooks] receives webhooks for all forges and repositories.
const HooksPath = "/hooks"

// Limits on incoming webhooks. A body over smallWebhookBytes counts as large, and only maxLargeWebhooks large
// bodies are read at once. A body over maxWebhookBytes is rejected, which leaves the commit for the next
// regular poll to find.
const (
	maxWebhookBytes   = 4 << 20
	smallWebhookBytes = 64 << 10
	maxLargeWebhooks  = 4
	webhookTimeout    = 10 * time.Second // timeout for reading the request body and, separately, for the database queries
)

// Webhook outcomes, used as metric labels and stored in catalogue.hooks.outcome.
const (
	outcomeAccepted     = "accepted"
	outcomeIgnored      = "ignored" // authenticated, but not a git push event
	outcomeBadSignature = "bad-signature"
	outcomeUnsigned     = "unsigned"
	outcomeUnmatched    = "unmatched"
	outcomeSealed       = "sealed-away" // this instance cannot decrypt the webhook secret
	outcomeMalformed    = "malformed"
	outcomeTooLarge     = "too-large"
	outcomeTooSlow      = "too-slow"
	outcomeFailed       = "failed" // the database is unavailable or the server is busy
)

// webhookResult holds the HTTP response to an incoming webhook, and the outcome to record in the webhook
// statistics.
type webhookResult struct {
	status  int
	outcome string
	subject string // URL of the watched repository that the webhook is for; if none matches, the URL in the payload
	text    string
}

// unauthorizedMessage is the response to every failed authentication, so that a sender cannot learn whether a
// repository is watched or has a webhook.
const unauthorizedMessage = "no webhook matches this repository URL and secret"

// Hooks returns the handler for incoming webhooks at [HooksPath]. A standby catalogue instance can serve it
// too, because the handler only writes a poll request to the database, which the leader then carries out.
func (s *Service) Hooks() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+HooksPath, func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(webhookTimeout))
		v := s.handleWebhook(w, r)
		s.countWebhook(v, notice.ForgeOf(r.Header))
		if v.status == http.StatusServiceUnavailable {
			w.Header().Set("Retry-After", "5")
		}
		w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		w.WriteHeader(v.status)
		fmt.Fprintln(w, v.text)
	})
	return mux
}

func (s *Service) handleWebhook(w http.ResponseWriter, r *http.Request) webhookResult {
	body, v := s.readWebhookBody(w, r)
	if v != nil {
		return *v
	}
	n, err := notice.Read(r.Header, body)
	switch {
	case errors.Is(err, notice.ErrUnsigned):
		return webhookResult{http.StatusUnauthorized, outcomeUnsigned, "", err.Error()}
	case err != nil:
		return webhookResult{http.StatusBadRequest, outcomeMalformed, "", err.Error()}
	}
	ctx, cancel := context.WithTimeout(r.Context(), webhookTimeout)
	defer cancel()
	return s.authenticateWebhookAndSchedulePolls(ctx, n)
}

// readWebhookBody returns the request body, or the error response to send.
func (s *Service) readWebhookBody(w http.ResponseWriter, r *http.Request) ([]byte, *webhookResult) {
	message := fmt.Sprintf("webhook body exceeds %d bytes; the next regular poll of the repository will find the new commit", maxWebhookBytes)
	tooLarge := &webhookResult{http.StatusRequestEntityTooLarge, outcomeTooLarge, "", message}
	if r.ContentLength > maxWebhookBytes {
		return nil, tooLarge
	}
	limited := http.MaxBytesReader(w, r.Body, maxWebhookBytes)
	body, err := io.ReadAll(io.LimitReader(limited, smallWebhookBytes))
	if err == nil && len(body) == smallWebhookBytes {
		ctx, cancel := context.WithTimeout(r.Context(), webhookTimeout/2)
		defer cancel()
		if !acquireSemaphore(ctx, s.hooks.largeBodySlots) {
			return nil, &webhookResult{http.StatusServiceUnavailable, outcomeFailed, "", "too many concurrent large webhooks; retry later"}
		}
		defer releaseSemaphore(s.hooks.largeBodySlots)
		var rest []byte
		rest, err = io.ReadAll(limited)
		body = append(body, rest...)
	}
	var over *http.MaxBytesError
	switch {
	case err == nil:
		return body, nil
	case errors.As(err, &over):
		return nil, tooLarge
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, &webhookResult{http.StatusRequestTimeout, outcomeTooSlow, "", fmt.Sprintf("timed out after %s reading the webhook body", webhookTimeout)}
	}
	return nil, &webhookResult{http.StatusBadRequest, outcomeMalformed, "", "incomplete webhook body"}
}

// authenticateWebhookAndSchedulePolls finds the watched repositories that the webhook names. It verifies the
// webhook against each repository's secret and, on success, schedules a poll of that repository.
func (s *Service) authenticateWebhookAndSchedulePolls(ctx context.Context, n *notice.Notice) webhookResult {
	matched, err := s.hooks.findWebhookSecrets(ctx, s, n.Repositories)
	if err != nil {
		s.log.Warn("failed to load webhook secrets", "error", err)
		return webhookResult{http.StatusServiceUnavailable, outcomeFailed, "", "catalogue database is unavailable; retry later"}
	}
	refused := webhookResult{http.StatusUnauthorized, outcomeUnmatched, truncatedRepositoryURL(n), unauthorizedMessage}
	if len(matched) == 0 {
		n.Verify(s.hooks.dummySecret) // so that response time does not reveal that no repository matched
	}
	var verified []repositoryWebhook
	for _, h := range matched {
		switch {
		case n.Verify(h.secret):
			verified = append(verified, h)
		case h.secret == "":
			refused.outcome, refused.subject = outcomeSealed, h.url
		default:
			refused.outcome, refused.subject = outcomeBadSignature, h.url
		}
	}
	switch {
	case len(verified) == 0:
		return refused
	case !n.Push:
		return webhookResult{http.StatusOK, outcomeIgnored, verified[0].url, "secret is valid; event ignored because it is not a push"}
	}
	for _, h := range verified {
		if err := s.scheduleRepositoryPoll(ctx, h); err != nil {
			s.log.Warn("failed to schedule repository poll after incoming webhook", "repository", h.url, "error", err)
			return webhookResult{http.StatusServiceUnavailable, outcomeFailed, h.url, "catalogue database is unavailable; retry later"}
		}
	}
	return webhookResult{http.StatusAccepted, outcomeAccepted, verified[0].url, "repository refresh scheduled"}
}

// truncatedRepositoryURL returns the payload's first repository URL, truncated for storage and display.
func truncatedRepositoryURL(n *notice.Notice) string {
	const maxLength = 200
	name := n.Repositories[0].String()
	if len(name) > maxLength {
		name = strings.ToValidUTF8(name[:maxLength], "") + "…"
	}
	return name
}
