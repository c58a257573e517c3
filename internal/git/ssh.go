package git

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/go-git/go-git/v5/plumbing/format/pktline"
	"github.com/go-git/go-git/v5/plumbing/protocol/packp"
	"github.com/go-git/go-git/v5/plumbing/transport"
	"golang.org/x/crypto/ssh"

	"github.com/mesh-control/mesh/internal/git/giturl"
)

var errRepositoryNotFound = errors.New("repository not found on the server")

// sshSession runs a git command over SSH. Cancelling the dial context closes the connection and interrupts
// any blocked call.
type sshSession struct {
	conn    *ssh.Client
	command *ssh.Session
	stdin   io.WriteCloser
	stdout  *bufio.Reader
	stderr  *stderrBuffer
	stop    func() bool
}

func (c *Client) dialSSH(ctx context.Context, u giturl.URL, credential *Credential, commandLine string) (*sshSession, error) {
	config, err := sshConfig(u.User, credential)
	if err != nil {
		return nil, err
	}
	address := net.JoinHostPort(u.Host, u.EffectivePort())
	raw, err := c.config.dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	s, err := startSSHCommand(raw, address, config, commandLine)
	if err != nil {
		stop()
		return nil, errors.Join(ctx.Err(), err, raw.Close())
	}
	s.stop = stop
	return s, nil
}

func startSSHCommand(raw net.Conn, address string, config *ssh.ClientConfig, commandLine string) (*sshSession, error) {
	if err := raw.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return nil, err
	}
	conn, channels, requests, err := ssh.NewClientConn(raw, address, config)
	if err != nil {
		return nil, err
	}
	s := &sshSession{conn: ssh.NewClient(conn, channels, requests), stderr: &stderrBuffer{}}
	command, err := s.conn.NewSession()
	if err != nil {
		return nil, err
	}
	s.command = command
	command.Stderr = s.stderr
	if s.stdin, err = command.StdinPipe(); err != nil {
		return nil, err
	}
	stdout, err := command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	s.stdout = bufio.NewReaderSize(stdout, 64<<10)
	if err := command.Start(commandLine); err != nil {
		return nil, err
	}
	return s, raw.SetDeadline(time.Time{})
}

// AdvertisedReferencesContext implements [session].
func (s *sshSession) AdvertisedReferencesContext(context.Context) (*packp.AdvRefs, error) {
	refs := packp.NewAdvRefs()
	err := refs.Decode(s.stdout)
	var errLine *pktline.ErrorLine
	switch {
	case err == nil && refs.IsEmpty(), errors.Is(err, packp.ErrEmptyAdvRefs):
		return nil, transport.ErrEmptyRemoteRepository
	case errors.As(err, &errLine):
		return nil, parseServerError(errLine.Text, err)
	case err != nil:
		return nil, s.errorFromStderr(err)
	}
	transport.FilterUnsupportedCapabilities(refs.Capabilities)
	return refs, nil
}

// exitTimeout is how long to wait for a failed remote command to write its error and exit.
const exitTimeout = 5 * time.Second

// errorFromStderr waits for the remote command to exit and converts its stderr to an error. Stderr is a
// separate stream and may arrive after stdout has ended.
func (s *sshSession) errorFromStderr(err error) error {
	_ = s.stdin.Close() // the command may be waiting for input
	ended := make(chan struct{})
	go func() {
		_ = s.command.Wait() // the exit status adds no information
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(exitTimeout):
	}
	return parseServerError(s.stderr.sanitizedText(), err)
}

// hangUpMessage is what the git server prints when the client closes stdin. It does not explain a failure, so
// parseServerError removes it.
const hangUpMessage = "fatal: the remote end hung up unexpectedly"

// parseServerError converts a server's error text to an error. It returns err if there is no text.
func parseServerError(text string, err error) error {
	text = strings.TrimSpace(strings.ReplaceAll(text, hangUpMessage, ""))
	lower := strings.ToLower(text)
	for _, phrase := range []string{
		"does not appear to be a git repository", "repository not found", "does not exist",
		"no such", "could not be found", "cannot find repository",
	} {
		if strings.Contains(lower, phrase) {
			return fmt.Errorf("%w: %s", errRepositoryNotFound, text)
		}
	}
	if text == "" {
		return err
	}
	return fmt.Errorf("server error: %s", text)
}

// UploadPack implements [session].
func (s *sshSession) UploadPack(_ context.Context, request *packp.UploadPackRequest) (*packp.UploadPackResponse, error) {
	var out bytes.Buffer
	if err := request.UploadRequest.Encode(&out); err != nil {
		return nil, err
	}
	if err := request.UploadHaves.Encode(&out, false); err != nil {
		return nil, err
	}
	if err := pktline.NewEncoder(&out).EncodeString("done\n"); err != nil {
		return nil, err
	}
	if _, err := s.stdin.Write(out.Bytes()); err != nil {
		return nil, s.errorFromStderr(err)
	}
	response := packp.NewUploadPackResponse(request)
	if err := response.Decode(io.NopCloser(s.stdout)); err != nil {
		return nil, s.errorFromStderr(err)
	}
	return response, nil
}

// Close closes the connection.
func (s *sshSession) Close() error {
	s.stop()
	return s.conn.Close()
}
