package events

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net"
	"net/http/httptest"
	"net/textproto"
	"strings"
	"testing"
)

// mailServer follows RFC 5321, with STARTTLS (RFC 3207) and AUTH (RFC 4954).
type mailServer struct {
	implicitTLS, noTLS bool
	mechanism          string
}

// serve returns the credentials, recipients and content that it has received.
func (s mailServer) serve(conn net.Conn, config *tls.Config) (received string) {
	defer conn.Close()
	text := textproto.NewConn(conn)
	startTLS := func() { text, received = textproto.NewConn(tls.Server(conn, config)), received+"tls " }
	exchange := func(reply string) string {
		text.PrintfLine("%s", reply)
		line, _ := text.ReadLine()
		return line
	}
	decode := func(line string) string {
		decoded, _ := base64.StdEncoding.DecodeString(line)
		return strings.ReplaceAll(string(decoded), "\x00", ":")
	}
	if s.implicitTLS {
		startTLS()
	}
	for line := exchange("220 ready"); line != ""; {
		reply := "250 ok"
		switch verb, argument, _ := strings.Cut(line, " "); {
		case verb == "EHLO":
			reply = "250-hello\r\n250-STARTTLS\r\n250 AUTH " + s.mechanism
		case verb == "STARTTLS" && s.noTLS:
			reply = "454 TLS not available"
		case verb == "STARTTLS":
			text.PrintfLine("220 go ahead")
			startTLS()
			line, _ = text.ReadLine()
			continue
		case line == "AUTH LOGIN":
			received += decode(exchange("334 VXNlcm5hbWU6")) + "/" + decode(exchange("334 UGFzc3dvcmQ6")) + " "
			reply = "235 ok"
		case verb == "AUTH":
			received, reply = received+decode(strings.TrimPrefix(argument, "PLAIN "))+" ", "235 ok"
		case argument == "TO:<gone@x>":
			reply = "550 no such user"
		case argument == "TO:<busy@x>":
			reply = "451 try later"
		case verb == "RCPT":
			received += argument + " "
		case verb == "DATA":
			text.PrintfLine("354 go ahead")
			content, _ := text.ReadDotBytes()
			received += string(content)
		case verb == "QUIT":
			reply = "221 bye"
		}
		line = exchange(reply)
	}
	return received
}

func TestSendMail(t *testing.T) {
	https := httptest.NewTLSServer(nil) // for its certificate
	https.Close()
	const delivered = "TO:<ops@x> a\n.\nb\n"
	for name, test := range map[string]struct {
		server             mailServer
		password, alsoTo   string
		untrusted, retried bool
		want, wantError    string
	}{
		"local relay":    {want: delivered},
		"STARTTLS":       {server: mailServer{mechanism: "LOGIN PLAIN"}, password: "p", want: "tls :m@x:p " + delivered},
		"implicit TLS":   {server: mailServer{mechanism: "LOGIN", implicitTLS: true}, password: "p", want: "tls m@x/p " + delivered},
		"no TLS":         {server: mailServer{mechanism: "LOGIN", noTLS: true}, password: "p", wantError: "start TLS", retried: true},
		"unknown CA":     {password: "p", untrusted: true, want: "tls ", wantError: "certificate", retried: true},
		"closed mailbox": {alsoTo: "gone@x", want: delivered, wantError: "gone@x: 550"},
		"busy mailbox":   {alsoTo: "busy@x", wantError: "451", retried: true},
	} {
		t.Run(name, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer listener.Close()
			received := make(chan string, 1)
			go func() {
				if conn, err := listener.Accept(); err == nil {
					received <- test.server.serve(conn, https.TLS)
				}
			}()
			s, roots := &sender{token: test.password}, x509.NewCertPool()
			s.URL, s.Options = "smtp://"+listener.Addr().String(), webhookOptions{From: "m@x", To: strings.Fields(test.alsoTo + " ops@x")}
			if test.server.implicitTLS {
				s.URL = "smtps://" + listener.Addr().String()
			}
			if !test.untrusted {
				roots.AddCert(https.Certificate())
			}
			err = s.sendMail(t.Context(), roots, []byte("a\r\n.\r\nb\r\n"))
			retried := err != nil && isReceiverUnavailable(err)
			if (err == nil) != (test.wantError == "") || !strings.Contains(fmt.Sprint(err), test.wantError) || retried != test.retried {
				t.Errorf("error = %v (retried: %t), want %q (%t)", err, retried, test.wantError, test.retried)
			}
			if got := <-received; got != test.want {
				t.Errorf("received %q, want %q", got, test.want)
			}
		})
	}
}
