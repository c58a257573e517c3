package ingress

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// compress replaces a response's body with a compressed one, if that is text and the client accepts it.
func (x *exchange) compress(response *http.Response) {
	s, header := x.server, response.Header
	if response.StatusCode == http.StatusNotModified {
		describeUnmodified(header, x.request.Header)
		return
	}
	if !isCompressible(response) {
		return
	}
	varyByEncoding(header)
	encoding := negotiateEncoding(x.request.Header)
	isPartial := response.StatusCode == http.StatusPartialContent || x.request.Header["Range"] != nil || header["Content-Range"] != nil
	if encoding == nil || isPartial || x.request.Method == http.MethodHead || x.mayProbeSecrets() {
		return
	}
	if response.ContentLength < 0 {
		peeked := peek(response.Body, s.config.timeouts.stream)
		if response.Body = peeked; peeked.isStream() || len(peeked.head) < minCompressed {
			return
		}
	}
	if s.encoders.Add(1) > maxEncoders {
		s.encoders.Add(-1)
		return
	}
	response.Body, response.ContentLength = encoding.encode(response.Body, &s.encoders), -1
	header.Set("Content-Encoding", encoding.name)
	header.Del("Content-Length")
	header.Del("Accept-Ranges") // they would be ranges of the original
	if tag := header.Get("Etag"); isStrong(tag) {
		header.Set("Etag", encoding.tag(tag))
	}
}

// integrityHeaders describe the exact bytes of a body.
var integrityHeaders = []string{"Content-Digest", "Repr-Digest", "Digest", "Content-Md5", "Signature"}

// isCompressible reports whether a response would be compressed for some request.
func isCompressible(response *http.Response) bool {
	header := response.Header
	switch {
	case response.ContentLength >= 0 && response.ContentLength < minCompressed && response.StatusCode != http.StatusPartialContent:
		return false
	case response.StatusCode < http.StatusOK, response.StatusCode == http.StatusNoContent, len(response.Trailer) > 0:
		return false
	case !isText(header.Get("Content-Type")), header["Content-Encoding"] != nil:
		return false
	case hasToken(header["Cache-Control"], "no-transform"), hasToken(header["X-Accel-Buffering"], "no"):
		return false
	}
	return !slices.ContainsFunc(integrityHeaders, func(name string) bool { return header[name] != nil })
}

// isText reports whether a content type is text, but not one that is made for streams.
func isText(contentType string) bool {
	mediaType, _, _ := strings.Cut(contentType, ";")
	switch mediaType = strings.ToLower(strings.TrimSpace(mediaType)); mediaType {
	case "text/event-stream", "application/stream+json":
		return false
	case "application/json", "application/javascript", "application/x-javascript", "application/xml", "application/yaml", "application/wasm":
		return true
	}
	isRPC := strings.HasPrefix(mediaType, "application/grpc") || strings.HasPrefix(mediaType, "application/connect+")
	return !isRPC && (strings.HasPrefix(mediaType, "text/") || strings.HasSuffix(mediaType, "+json") || strings.HasSuffix(mediaType, "+xml"))
}

// hasToken reports whether a comma-separated header lists token.
func hasToken(values []string, token string) bool {
	for _, value := range values {
		for item := range strings.SplitSeq(value, ",") {
			if strings.EqualFold(strings.TrimSpace(item), token) {
				return true
			}
		}
	}
	return false
}

func varyByEncoding(header http.Header) {
	if vary := header["Vary"]; !hasToken(vary, "Accept-Encoding") && !hasToken(vary, "*") {
		header["Vary"] = append(vary, "Accept-Encoding")
	}
}

// mayProbeSecrets reports whether another origin may have caused a request for a page that only this visitor gets. That origin could
// guess a secret in the page from the sizes of compressed responses (BREACH).
func (x *exchange) mayProbeSecrets() bool {
	if site := x.request.Header.Get("Sec-Fetch-Site"); site == "same-origin" || site == "none" {
		return false
	}
	_, _, hasLogin := x.request.BasicAuth()
	return hasLogin || x.private || x.request.Header["Cookie"] != nil
}

// negotiateEncoding returns the encoding that the client prefers, or nil. "*" is ignored, since few who send it know zstd.
func negotiateEncoding(request http.Header) (best *encoding) {
	var bestWeight, identityWeight float64
	for _, value := range request["Accept-Encoding"] {
		for item := range strings.SplitSeq(strings.ToLower(value), ",") {
			name, parameter, _ := strings.Cut(item, ";")
			weight := 1.0
			if text, ok := strings.CutPrefix(strings.TrimSpace(parameter), "q="); ok {
				weight, _ = strconv.ParseFloat(text, 64) // a malformed weight counts as 0
			}
			switch name = strings.TrimSpace(name); {
			case name == "identity":
				identityWeight = weight
			case name == zstdEncoding.name && weight > 0 && weight >= bestWeight:
				best, bestWeight = zstdEncoding, weight
			case name == gzipEncoding.name && weight > bestWeight:
				best, bestWeight = gzipEncoding, weight
			}
		}
	}
	if identityWeight > bestWeight {
		return nil
	}
	return best
}
