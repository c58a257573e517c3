// Package apiclient calls a controller over HTTPS, as package api describes it.
package apiclient

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/input"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/api"
)

// ContextFile says how to reach a mesh: the controller's URL, the fingerprint its
// certificate is checked against, and the operator's token. It is kept at mode 0600.
type ContextFile struct {
	Mesh        string `json:"mesh"`
	URL         string `json:"url"`
	Fingerprint string `json:"fingerprint"`
	Token       string `json:"token"`
}

// ReadContext reads a context file, and refuses one that others can read.
func ReadContext(path string) (ContextFile, error) {
	var file ContextFile
	info, err := os.Stat(path)
	if err != nil {
		return file, fmt.Errorf("read context: %w", err)
	}
	if info.Mode().Perm()&0o077 != 0 {
		return file, fmt.Errorf("read context %s: others can read it (mode %04o); run chmod 600 on it", path, info.Mode().Perm())
	}
	text, err := input.ReadFile(path, 1<<20)
	if err != nil {
		return file, fmt.Errorf("read context: %w", err)
	}
	if err := json.Unmarshal(text, &file); err != nil {
		return file, fmt.Errorf("read context %s: %w", path, err)
	}
	if file.URL == "" || file.Token == "" || file.Fingerprint == "" {
		return file, fmt.Errorf("read context %s: url, fingerprint and token are all needed", path)
	}
	return file, nil
}

// Client calls a controller.
type Client struct {
	url   string
	route string // names the proxy in errors, if there is one
	token string
	http  *http.Client

	// Patience is how long a call waits for a controller that is away, as for the moment in which it
	// is replaced. Only what no controller has begun is said again. 0 waits for nobody.
	Patience time.Duration
	// Waiting is told, once for each call that waits, why it does.
	Waiting func(why error)
}

// maxAnswer bounds what a client reads of one answer, in bytes.
const maxAnswer = 64 << 20

// New makes a client for the mesh a context file describes.
func New(file ContextFile) *Client {
	config := pki.ClientConfig(file.Fingerprint)
	config.ServerName = pki.ControllerName
	transport := &http.Transport{
		TLSClientConfig:       config,
		DialContext:           (&net.Dialer{Timeout: 5 * time.Second}).DialContext,
		TLSHandshakeTimeout:   5 * time.Second,
		ResponseHeaderTimeout: 60 * time.Second,
		ForceAttemptHTTP2:     true,
	}
	return &Client{url: file.URL, token: file.Token, http: &http.Client{Transport: transport}}
}

// Close gives the client's connections back.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// ErrUnreachable is in the chain of an error when the controller did not answer at all.
var ErrUnreachable = errors.New("the controller did not answer")

// Post calls a method by its path, with its input, and gives its answer. An error is an
// [*api.Error] where the controller gave one, and has [ErrUnreachable] in its chain where it
// gave no answer.
func (c *Client) Post(ctx context.Context, path string, body []byte) ([]byte, error) {
	for began, told := time.Now(), false; ; {
		answer, begun, err := c.post(ctx, path, body)
		if err == nil || begun || time.Since(began) > c.Patience {
			return answer, err
		}
		if !told && c.Waiting != nil && time.Since(began) > quiet {
			c.Waiting(err)
			told = true
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(again):
		}
	}
}

// A call that waits tries every so often, and says nothing of a short wait.
const (
	again = 200 * time.Millisecond
	quiet = 2 * time.Second
)

// post calls once. A controller that was not there, or that refuses calls while it starts or stops, has
// not begun.
func (c *Client) post(ctx context.Context, path string, body []byte) (answer []byte, begun bool, err error) {
	sent := false
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { sent = true }})
	answer, err = c.call(ctx, path, body)
	problem := (*api.Error)(nil)
	switch {
	case errors.As(err, &problem):
		begun = !problem.Later
	case err != nil:
		begun = sent || !away(err)
	}
	return answer, begun, err
}

// away says whether err is of a controller that has just let go of its port, or has not taken it yet.
func away(err error) bool {
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, io.EOF)
}

func (c *Client) call(ctx context.Context, path string, body []byte) ([]byte, error) {
	answer, err := c.Fetch(ctx, path, body)
	if err != nil {
		return nil, err
	}
	defer answer.Close()
	text, err := io.ReadAll(io.LimitReader(answer, maxAnswer))
	if err != nil {
		return nil, fmt.Errorf("%w whole: %w", ErrUnreachable, err)
	}
	return text, nil
}

// Fetch is [Client.Post] for an answer of any size, which it gives as it comes.
func (c *Client) Fetch(ctx context.Context, path string, body []byte) (io.ReadCloser, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("call %s: %w", c.url, err)
	}
	request.Header.Set("Authorization", "Bearer "+c.token)
	request.Header.Set("Content-Type", "application/json")
	response, err := c.http.Do(request)
	if err != nil {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		return nil, fmt.Errorf("%w at %s: %w", ErrUnreachable, c.url+c.route, err)
	}
	if response.StatusCode/100 == 2 {
		return response.Body, nil
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(response.Body, maxAnswer))
	if err != nil {
		return nil, fmt.Errorf("%w whole: %w", ErrUnreachable, err)
	}
	problem := &api.Error{}
	if json.Unmarshal(answer, problem) != nil || problem.Message == "" {
		problem = &api.Error{Code: api.CodeInternal, Message: fmt.Sprintf("the controller answered %s", response.Status)}
	}
	return nil, problem
}
