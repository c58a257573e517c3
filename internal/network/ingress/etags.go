package ingress

import (
	"net/http"
	"slices"
	"strings"
)

// isStrong reports whether an entity tag identifies exact bytes. A weak one is valid for every encoding.
func isStrong(tag string) bool { return len(tag) >= 2 && tag[0] == '"' && tag[len(tag)-1] == '"' }

// tag returns the strong entity tag of the encoded form of a body.
func (e *encoding) tag(original string) string {
	return strings.TrimSuffix(original, `"`) + e.tagSuffix
}

// restoreETags gives a conditional request the tags that the application knows. If-None-Match must match only the
// encoding that this client accepts, and If-Range none, because ranges are of the original.
func restoreETags(request http.Header) {
	restore := func(name string, e *encoding) {
		if request[name] == nil {
			return
		}
		request[name] = slices.Clone(request[name]) // the client's request shares the values
		for i, value := range request[name] {
			request[name][i] = strings.ReplaceAll(value, e.tagSuffix, `"`)
		}
	}
	restore("If-Match", zstdEncoding)
	restore("If-Match", gzipEncoding)
	if request["If-None-Match"] == nil {
		return
	}
	if e := negotiateEncoding(request); e != nil {
		restore("If-None-Match", e)
	}
}

// describeUnmodified gives a 304 response the ETag and Vary of the client's copy, since caches overwrite theirs with them.
func describeUnmodified(response, request http.Header) {
	if contentType := response.Get("Content-Type"); contentType == "" || isText(contentType) {
		varyByEncoding(response)
	}
	e, tag := negotiateEncoding(request), response.Get("Etag")
	if e != nil && isStrong(tag) && slices.ContainsFunc(request["If-None-Match"], func(list string) bool { return strings.Contains(list, e.tag(tag)) }) {
		response.Set("Etag", e.tag(tag))
	}
}
