package relay

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strings"
)

// forwardDownload relays one HTTP GET or HEAD request if its URL path is under one of allowedPaths.
func forwardDownload(ctx context.Context, client io.ReadWriter, to netip.AddrPort, allowedPaths []string) {
	fail := func(status int) {
		_ = (&http.Response{StatusCode: status, ProtoMajor: 1, ProtoMinor: 1, Close: true}).Write(client)
	}
	request, err := http.ReadRequest(bufio.NewReader(io.LimitReader(client, 64<<10)))
	if err != nil {
		fail(http.StatusBadRequest)
		return
	}
	name := path.Clean(request.URL.Path)
	below := slices.ContainsFunc(allowedPaths, func(dir string) bool { return strings.HasPrefix(name, dir+"/") })
	if !below || (request.Method != http.MethodGet && request.Method != http.MethodHead) {
		fail(http.StatusForbidden)
		return
	}
	outbound := &http.Request{
		Method: request.Method, Host: request.Host, Header: request.Header,
		URL: &url.URL{Scheme: "http", Host: to.String(), Path: name},
	}
	response, err := (&http.Transport{DisableKeepAlives: true, DisableCompression: true}).RoundTrip(outbound.WithContext(ctx))
	if err != nil {
		fail(http.StatusBadGateway)
		return
	}
	defer response.Body.Close()
	response.Close = true
	_ = response.Write(client)
}
