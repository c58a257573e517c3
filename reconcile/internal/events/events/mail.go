package events

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"net/smtp"
	"net/textproto"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

const mailTimeout = 15 * time.Second

var (
	// errMailRejected marks a permanent refusal of one message, which must not delay the others.
	errMailRejected = errors.New("the mail server rejected the message")
	// errSomeRecipients marks a mail that must not be retried, because the other recipients have it.
	errSomeRecipients = errors.New("the mail did not reach every recipient")
)

// composeMail returns a plain-text mail. Its ID is the same on every attempt, so that mailboxes can drop repeats.
func (s *sender) composeMail(event api.Event, m message) []byte {
	subject := "[" + cmp.Or(s.mesh, "mesh") + "] " + m.headline(plainText)
	if m.commitSubject != "" {
		subject += ": " + m.commitSubject
	}
	from := s.Options.From
	var out bytes.Buffer
	for _, header := range []Field{
		{"From", (&mail.Address{Name: "Mesh", Address: from}).String()},
		{"To", strings.Join(s.Options.To, ",\r\n ")},
		{"Subject", strings.Join(headerWords(subject), "\r\n ")},
		{"Date", event.At.Format(time.RFC1123Z)},
		{"Message-ID", fmt.Sprintf("<%s.%d.%s@%s>", event.ID, event.At.UnixMicro(), s.ID, mailDomain(from))},
		{"Auto-Submitted", "auto-generated"},
		{"MIME-Version", "1.0"},
		{"Content-Type", "text/plain; charset=utf-8"},
		{"Content-Transfer-Encoding", "quoted-printable"},
	} {
		fmt.Fprintf(&out, "%s: %s\r\n", header.Name, header.Value)
	}
	out.WriteString("\r\n")
	body := quotedprintable.NewWriter(&out)
	fmt.Fprintln(body, m.text(plainText))
	body.Close()
	return out.Bytes()
}

func mailDomain(address string) string { return address[strings.LastIndexByte(address, '@')+1:] }

// sendMail submits a mail. It requires TLS, except from a relay on loopback that needs no password. Nil roots are the system's.
func (s *sender) sendMail(ctx context.Context, roots *x509.CertPool, content []byte) error {
	server, err := url.Parse(s.URL)
	if err != nil {
		return withoutURL(err)
	}
	ctx, cancel := context.WithTimeout(ctx, mailTimeout)
	defer cancel()
	host, port := server.Hostname(), cmp.Or(server.Port(), map[string]string{"smtp": "587", "smtps": "465"}[server.Scheme])
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(host, port))
	if err != nil {
		return fmt.Errorf("connect to the mail server: %w", err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()
	stream, config := conn, &tls.Config{ServerName: host, RootCAs: roots, MinVersion: tls.VersionTLS12}
	if server.Scheme == "smtps" {
		stream = tls.Client(conn, config)
	}
	client, err := smtp.NewClient(stream, host)
	if err == nil {
		err = client.Hello(mailDomain(s.Options.From))
	}
	if err != nil {
		return fmt.Errorf("greet the mail server (port 465 needs smtps://, and others smtp://): %w", err)
	}
	localRelay := s.token == "" && (host == "localhost" || net.ParseIP(host).IsLoopback())
	if server.Scheme == "smtp" && !localRelay {
		if err := client.StartTLS(config); err != nil {
			return fmt.Errorf("start TLS, which Mesh requires of this mail server: %w", err)
		}
	}
	if err := s.logIn(client, host); err != nil {
		return err
	}
	return s.submitMail(client, content)
}

func (s *sender) logIn(client *smtp.Client, host string) error {
	if s.token == "" {
		return nil
	}
	user := cmp.Or(s.Options.User, s.Options.From)
	auth := smtp.PlainAuth("", user, s.token, host)
	if _, offered := client.Extension("AUTH"); !slices.Contains(strings.Fields(offered), "PLAIN") {
		auth = &loginAuth{user, s.token}
	}
	if err := client.Auth(auth); err != nil {
		return fmt.Errorf("log in to the mail server as %s: %w", user, err)
	}
	return nil
}

func (s *sender) submitMail(client *smtp.Client, content []byte) error {
	if err := client.Mail(s.Options.From); err != nil {
		return fmt.Errorf("send mail from %s: %w", s.Options.From, err)
	}
	var refused []string // a closed mailbox must not silence the others
	for _, to := range s.Options.To {
		switch err := client.Rcpt(to); {
		case isPermanentReply(err) && len(refused) < len(s.Options.To)-1:
			refused = append(refused, to+": "+err.Error())
		case err != nil:
			return fmt.Errorf("send mail to %s: %w", to, err)
		}
	}
	body, err := client.Data()
	if err == nil {
		_, err = body.Write(content)
	}
	if err == nil {
		err = body.Close()
	}
	if isPermanentReply(err) {
		return fmt.Errorf("%w: %w", errMailRejected, err)
	}
	if err != nil {
		return fmt.Errorf("send the mail: %w", err)
	}
	_ = client.Quit() // the server has accepted the mail
	if len(refused) > 0 {
		return fmt.Errorf("%w: %s", errSomeRecipients, strings.Join(refused, "; "))
	}
	return nil
}

func isPermanentReply(err error) bool {
	reply, ok := errors.AsType[*textproto.Error](err)
	return ok && reply.Code >= 500
}

// loginAuth holds the remaining responses of the LOGIN mechanism, for servers that lack PLAIN.
type loginAuth []string

func (*loginAuth) Start(*smtp.ServerInfo) (string, []byte, error) { return "LOGIN", nil, nil }

func (a *loginAuth) Next(_ []byte, more bool) (response []byte, _ error) {
	if !more {
		return nil, nil
	}
	if len(*a) == 0 {
		return nil, errors.New("the server asks for more than a user and a password")
	}
	response, *a = []byte((*a)[0]), (*a)[1:]
	return response, nil
}
