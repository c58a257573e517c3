// Package localproxy serves an HTTPS site over plain HTTP on loopback, for browsers that do not trust the site's
// CA. It adds no credentials, so other users of the machine gain nothing by connecting to it.
package localproxy

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// New returns the handler for a server on 127.0.0.1:port. It sends requests to site through transport. It passes
// on only the cookies that the site has set, and scriptCookies, which the site's scripts set.
func New(site *url.URL, transport http.RoundTripper, port int, scriptCookies ...string) (http.Handler, error) {
	cookies, err := newCookieSealer("mesh-"+strconv.Itoa(port)+"-", scriptCookies)
	if err != nil {
		return nil, err
	}
	proxy := &httputil.ReverseProxy{
		Transport: transport,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(site)
			r.Out.Host = r.In.Host // the site compares it with the Origin header
			cookies.openRequest(r.Out)
		},
		ModifyResponse: func(response *http.Response) error {
			cookies.sealResponse(response)
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, fmt.Sprintf("cannot reach %s: %v", site, err), http.StatusBadGateway)
		},
		ErrorLog: log.New(io.Discard, "", 0), // reports only interrupted responses, which the browser sees too
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Any other name could be a web page's own, resolved to loopback (DNS rebinding).
		if name := (&url.URL{Host: r.Host}).Hostname(); name != "127.0.0.1" && name != "localhost" {
			http.Error(w, fmt.Sprintf("open http://127.0.0.1:%d instead", port), http.StatusMisdirectedRequest)
			return
		}
		proxy.ServeHTTP(w, r)
	}), nil
}

// cookieSealer encrypts the site's cookies with a key that only this process has. Browsers send a cookie to every
// port of a host, so any local server, such as a forwarded container port, receives them too. A sealed cookie is
// useless anywhere but at this proxy.
type cookieSealer struct {
	prefix string   // separates the cookies of several proxies, and hides a __Host- prefix, which requires HTTPS
	plain  []string // names of the cookies that are passed on unchanged
	aead   cipher.AEAD
}

func newCookieSealer(prefix string, plain []string) (cookieSealer, error) {
	key := make([]byte, 32)
	rand.Read(key)
	block, err := aes.NewCipher(key)
	if err != nil {
		return cookieSealer{}, err
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	return cookieSealer{prefix, plain, aead}, err
}

func (s cookieSealer) sealResponse(response *http.Response) {
	cookies := response.Cookies()
	response.Header.Del("Set-Cookie")
	for _, cookie := range cookies {
		if !slices.Contains(s.plain, cookie.Name) {
			sealed := s.aead.Seal(nil, nil, []byte(cookie.Value), []byte(cookie.Name)) //nolint:gosec // this cipher makes its own nonce
			cookie.Name, cookie.Value = s.prefix+cookie.Name, base64.RawURLEncoding.EncodeToString(sealed)
		}
		cookie.Secure = false // Safari rejects Secure cookies over HTTP, even on loopback
		response.Header.Add("Set-Cookie", cookie.String())
	}
}

// openRequest restores the site's cookies and drops those of other local servers.
func (s cookieSealer) openRequest(r *http.Request) {
	cookies := r.Cookies()
	r.Header.Del("Cookie")
	for _, cookie := range cookies {
		if slices.Contains(s.plain, cookie.Name) {
			r.AddCookie(cookie)
			continue
		}
		name, ours := strings.CutPrefix(cookie.Name, s.prefix)
		sealed, err := base64.RawURLEncoding.DecodeString(cookie.Value)
		if !ours || err != nil {
			continue
		}
		if value, err := s.aead.Open(nil, nil, sealed, []byte(name)); err == nil {
			cookie.Name, cookie.Value = name, string(value)
			r.AddCookie(cookie)
		}
	}
}
