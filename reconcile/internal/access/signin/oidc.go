package signin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/jackc/pgx/v5"
	"golang.org/x/oauth2"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/internal/access/iam"
)

var errNoProvider = &api.Error{Code: api.CodeNotFound, Message: "no OIDC provider is configured", Remedy: "see mesh oidc set --help"}

// relyingParty is the controller as a client of the configured provider.
type relyingParty struct {
	*provider
	config api.OIDCProvider
	origin string // the dashboard's address, to which the provider redirects
	oauth  oauth2.Config
}

func (s *Service) newRelyingParty(r *http.Request) (*relyingParty, error) {
	settings, err := s.Settings(r.Context())
	if err != nil {
		return nil, err
	}
	if settings.OIDC == nil {
		return nil, errNoProvider
	}
	p, err := s.providers.get(r.Context(), *settings.OIDC)
	if err != nil {
		return nil, s.explainFailure(err)
	}
	// The Host header need not be trusted: the provider redirects only to registered addresses.
	origin := cmp.Or(settings.PublicURL, "https://"+r.Host)
	return &relyingParty{provider: p, config: *settings.OIDC, origin: origin, oauth: oauth2.Config{
		ClientID: settings.OIDC.ClientID, Scopes: settings.OIDC.Scopes, Endpoint: p.Endpoint(), RedirectURL: origin + CallbackPath,
	}}, nil
}

// StartOIDC sets a short-lived cookie on w and returns the provider's URL, to which the caller must redirect
// the browser. next is the local path that [Service.FinishOIDC] returns; anything else is replaced by "/".
func (s *Service) StartOIDC(w http.ResponseWriter, r *http.Request, next string) (redirect string, err error) {
	party, err := s.newRelyingParty(r)
	if err != nil {
		return "", err
	}
	a := attempt{secret: newToken(), next: localPath(next)}
	setCookie(w, attemptCookie, a.encode(), attemptLifetime)
	return party.oauth.AuthCodeURL(a.state(), oidc.Nonce(a.nonce()), oauth2.S256ChallengeOption(a.verifier())), nil
}

// FinishOIDC handles the provider's redirect to [CallbackPath]. It starts a session, sets its cookie on w and
// returns the path that was given to [Service.StartOIDC].
func (s *Service) FinishOIDC(w http.ResponseWriter, r *http.Request) (next string, err error) {
	party, err := s.newRelyingParty(r)
	if err != nil {
		return "", err
	}
	a, ok := readAttempt(r)
	if !ok {
		return "", &api.Error{
			Code: api.CodeUnauthenticated, Message: "this sign-in has expired, or was started in another browser or at another address",
			Remedy: "sign in again at " + party.origin,
		}
	}
	setCookie(w, attemptCookie, "", -time.Second)
	query := r.URL.Query()
	if code := query.Get("error"); code != "" {
		problem := &api.Error{
			Code: api.CodeUnauthenticated, Message: "the identity provider refused the sign-in: " + excerpt(cmp.Or(query.Get("error_description"), code)),
		}
		if code == "invalid_scope" { // Keycloak's discovery document lists the realm's scopes, and the client may lack some
			problem.Remedy = "ask an administrator to give the client the scopes " + strings.Join(party.config.Scopes, ", ") +
				", or to request fewer with mesh oidc set --scopes"
		}
		return "", problem
	}
	secret, err := s.host.Secrets.Resolve(r.Context(), clientSecret)
	if err != nil {
		return "", err
	}
	party.oauth.ClientSecret = string(secret)
	user, err := party.exchangeCode(r.Context(), query.Get("code"), a)
	if err != nil {
		return "", s.explainFailure(err)
	}
	if err := s.signInUser(w, r, party.config, user); err != nil {
		return "", err
	}
	return a.next, nil
}

// exchangeCode redeems an authorisation code and verifies the ID token.
func (p *relyingParty) exchangeCode(ctx context.Context, code string, a attempt) (identity, error) {
	ctx = oidc.ClientContext(ctx, p.client)
	tokens, err := p.oauth.Exchange(ctx, code, oauth2.VerifierOption(a.verifier()))
	if err != nil {
		return identity{}, err
	}
	raw, _ := tokens.Extra("id_token").(string)
	token, err := p.Verifier(&oidc.Config{ClientID: p.config.ClientID}).Verify(ctx, raw)
	if err != nil {
		return identity{}, err
	}
	if token.Nonce != a.nonce() {
		return identity{}, errors.New("the ID token's nonce belongs to another sign-in")
	}
	var all claims
	if err := token.Claims(&all); err != nil {
		return identity{}, err
	}
	if client, ok := all["azp"]; ok && client != p.config.ClientID {
		return identity{}, fmt.Errorf("the ID token was issued to client %v", client)
	}
	// Some providers leave the groups and the profile out of the ID token.
	if slices.ContainsFunc(groupsClaims(p.config), all.lacks) && p.UserInfoEndpoint() != "" {
		info, err := p.UserInfo(ctx, oauth2.StaticTokenSource(tokens))
		if err != nil {
			return identity{}, fmt.Errorf("read the user info: %w", err)
		}
		if info.Subject != token.Subject {
			return identity{}, errors.New("the user info describes another subject than the ID token")
		}
		var more claims
		if err := info.Claims(&more); err != nil {
			return identity{}, err
		}
		all.complete(more, groupsClaims(p.config))
	}
	return newIdentity(p.config, token.Subject, all)
}

// explainFailure logs a failed exchange with the provider and returns an error for the user. The user is not
// authenticated, so the error omits the details.
func (s *Service) explainFailure(err error) error {
	s.host.Log.Warn("OIDC sign-in failed", "error", excerpt(err.Error()))
	problem := &api.Error{
		Code: api.CodeUnauthenticated, Message: "the identity provider's response is not valid",
		Remedy: `sign in again; if the error persists, ask an administrator to look for "OIDC sign-in failed" in the controller's log`,
	}
	if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		problem.Message = "the identity provider refused the controller's request: " + excerpt(cmp.Or(refusal.ErrorCode, refusal.Response.Status))
	} else if _, ok := errors.AsType[*oidc.TokenExpiredError](err); ok {
		problem.Message = "the identity provider's token has expired; its clock or the controller's may be wrong"
	} else if _, ok := errors.AsType[*url.Error](err); ok {
		problem.Code, problem.Message = api.CodeUnavailable, "the controller cannot reach the identity provider"
		problem.Remedy = "try again later, or run mesh dashboard for a sign-in link"
	}
	return problem
}

// signInUser starts a session for a user whom the provider with the given configuration has identified.
func (s *Service) signInUser(w http.ResponseWriter, r *http.Request, config api.OIDCProvider, user identity) error {
	ctx := r.Context()
	err := s.startSession(w, r, api.SessionByOIDC, func(tx pgx.Tx) (principal, error) {
		settings, err := lockSettings(ctx, tx)
		if err != nil {
			return principal{}, err
		}
		if !reflect.DeepEqual(settings.OIDC, &config) {
			return principal{}, &api.Error{Code: api.CodeUnauthenticated, Message: "the OIDC provider was changed during the sign-in", Remedy: "sign in again"}
		}
		return user.admit(ctx, tx, s.host.Clock.Now())
	})
	if !errors.Is(err, iam.ErrNoMappedGroup) {
		return err
	}
	if err := s.host.Transact(ctx, func(tx pgx.Tx) error { return user.recordRefusal(r, tx) }); err != nil {
		return err
	}
	return user.noRoleError(config.GroupsClaim)
}
