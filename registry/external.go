package registry

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/remote/transport"

	"github.com/mesh-control/mesh/schema"
)

// externalClient accesses registries other than the mesh's. It uses only the logins in [UpstreamOptions],
// never the credentials of the machine it runs on.
type externalClient struct {
	transport http.RoundTripper
	insecure  []string
}

// ParseHost returns the canonical form of a registry host, which is the key for logins and mirrors.
func ParseHost(text string) (string, error) {
	host := strings.ToLower(text)
	if _, err := name.NewRegistry(host, name.StrictValidation); err != nil || (!strings.ContainsAny(host, ".:") && host != "localhost") {
		return "", errors.New("a registry is named by HOST or HOST:PORT, such as ghcr.io, without a scheme, user or path")
	}
	if host == name.DefaultRegistry || host == "registry-1.docker.io" {
		return "docker.io", nil
	}
	return host, nil
}

// externalRepository is one repository of an external registry. Its methods do not retry.
type externalRepository struct {
	host       string
	repository name.Repository
	auth       authn.Authenticator
	transport  http.RoundTripper
}

// repositoriesToTry returns the places to look for an image, in order: its registry's mirror, if any, then
// the registry itself.
func (o externalClient) repositoriesToTry(r Reference, access schema.BuildAccess) ([]externalRepository, error) {
	origin, err := o.newExternalRepository(r.Host, r.Path, access)
	if err != nil || access.Mirrors[origin.host] == "" {
		return []externalRepository{origin}, err
	}
	host, prefix, _ := strings.Cut(access.Mirrors[origin.host], "/")
	mirror, err := o.newExternalRepository(host, path.Join(prefix, r.Path), access)
	return []externalRepository{mirror, origin}, err
}

func (o externalClient) newExternalRepository(host, repository string, access schema.BuildAccess) (externalRepository, error) {
	host, err := ParseHost(host)
	if err != nil {
		return externalRepository{}, err
	}
	e := externalRepository{host: host, auth: authn.Anonymous, transport: keepRetryAfter{o.transport}}
	login, private := access.Registries[host]
	if private {
		e.auth = &authn.Basic{Username: login.User, Password: login.Password}
	}
	var options []name.Option
	if slices.Contains(o.insecure, host) {
		options = append(options, name.Insecure)
	} else if private {
		e.transport = requireTLS{e.transport}
	}
	e.repository, err = name.NewRepository(host+"/"+repository, options...)
	return e, err
}

func (e externalRepository) remoteOptions(ctx context.Context) []remote.Option {
	return []remote.Option{
		remote.WithContext(ctx), remote.WithAuth(e.auth), remote.WithTransport(e.transport),
		// Disable go-containerregistry's retries. The caller retries instead, honouring Retry-After.
		remote.WithRetryBackoff(remote.Backoff{Steps: 1}), remote.WithRetryStatusCodes(),
	}
}

// resolveTag returns a tag's digest. It uses HEAD, which Docker Hub does not count as a pull, and
// falls back to GET for a registry that refuses HEAD or omits the digest header.
func (e externalRepository) resolveTag(ctx context.Context, tag string) (string, error) {
	descriptor, err := remote.Head(e.repository.Tag(tag), e.remoteOptions(ctx)...)
	if err == nil {
		return descriptor.Digest.String(), nil
	}
	err = e.toStatusError(err)
	var status *StatusError
	var network net.Error
	if errors.As(err, &network) || (errors.As(err, &status) && status.Status != http.StatusMethodNotAllowed) {
		return "", err
	}
	found, err := e.getRawManifest(ctx, tag)
	return found.digest(), err
}

func (e externalRepository) getRawManifest(ctx context.Context, reference string) (rawManifest, error) {
	var target name.Reference = e.repository.Tag(reference)
	if IsDigest(reference) {
		target = e.repository.Digest(reference)
	}
	descriptor, err := remote.Get(target, e.remoteOptions(ctx)...)
	if err != nil {
		return rawManifest{}, e.toStatusError(err)
	}
	return rawManifest{mediaType: string(descriptor.MediaType), data: descriptor.Manifest}, nil
}

func (e externalRepository) openBlob(ctx context.Context, digest string, size int64) (io.ReadCloser, error) {
	layer, err := remote.Layer(e.repository.Digest(digest), e.remoteOptions(ctx)...)
	if err != nil {
		return nil, e.toStatusError(err)
	}
	body, err := layer.Compressed()
	if err != nil {
		return nil, e.toStatusError(err)
	}
	return newVerifyingReader(body, digest, size), nil
}

// toStatusError converts a go-containerregistry error to a [StatusError], and adds a login hint to a 401,
// 403 or 429.
func (e externalRepository) toStatusError(err error) error {
	var remoteErr *transport.Error
	if !errors.As(err, &remoteErr) {
		return e.explainRateLimit(err)
	}
	status := &StatusError{Status: remoteErr.StatusCode, Method: http.MethodGet, Path: e.host}
	if remoteErr.Request != nil {
		status.Method, status.Path = remoteErr.Request.Method, remoteErr.Request.URL.Host+remoteErr.Request.URL.Path
	}
	if len(remoteErr.Errors) > 0 {
		status.Message = remoteErr.Errors[0].String()
		status.Message = status.Message[:min(len(status.Message), 500)]
	}
	switch {
	case status.Status != http.StatusUnauthorized && status.Status != http.StatusForbidden:
		return e.explainRateLimit(status)
	case e.auth == authn.Anonymous:
		return fmt.Errorf("%w; if the image is private, run: mesh registry login %s", status, e.host)
	}
	return fmt.Errorf("%w; the stored login was refused or lacks access: mesh registry login %s", status, e.host)
}

func (e externalRepository) explainRateLimit(err error) error {
	if status, ok := errors.AsType[*StatusError](err); ok && status.Status == http.StatusTooManyRequests && e.auth == authn.Anonymous {
		return fmt.Errorf("%w; the registry limits anonymous pulls, so wait, or run: mesh registry login %s", err, e.host)
	}
	return err
}

// keepRetryAfter turns a response with a Retry-After header into an error that carries the delay, because
// go-containerregistry would drop the header.
type keepRetryAfter struct{ next http.RoundTripper }

func (t keepRetryAfter) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.next.RoundTrip(r)
	if err != nil || response.Header.Get("Retry-After") == "" || response.StatusCode < http.StatusBadRequest {
		return response, err
	}
	return nil, readStatusError(response)
}

// requireTLS refuses to send credentials over plain HTTP. It is needed because go-containerregistry falls
// back to HTTP for registries on private addresses.
type requireTLS struct{ next http.RoundTripper }

func (t requireTLS) RoundTrip(r *http.Request) (*http.Response, error) {
	host := r.URL.Hostname()
	loopback := host == "localhost" || net.ParseIP(host).IsLoopback()
	if r.URL.Scheme != "https" && !loopback && r.Header.Get("Authorization") != "" {
		return nil, permanentError{fmt.Errorf("refusing to send credentials to %s without TLS", r.URL.Host)}
	}
	return t.next.RoundTrip(r)
}
