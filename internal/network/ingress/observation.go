package ingress

import (
	"cmp"
	"net/http"
	"net/netip"
	"strings"
	"time"
)

// outcome is what has happened to a request. Ingresses of different versions must agree on the numbers.
type outcome uint8

const (
	outcomeSent       outcome = iota + 1
	outcomeFound              // a status below 400
	outcomeNotFound           // the status 404
	outcomeError              // a status of 500 or more, or a gRPC server fault in the header
	outcomeNoResponse         // the container accepted the connection, but sent no valid response
	outcomeCut                // follows outcomeFound: a truncated body, or a gRPC server fault in the trailer
	outcomeSlow
	outcomeNeutral // another 4xx status, or the client's own fault
)

// observation is an event of a request, as the ingress that the client called has classified it.
type observation struct {
	Outcome outcome       `json:"o"`
	Path    string        `json:"p,omitempty"` // see [countedPath]
	IsPage  bool          `json:"g,omitzero"`  // the request is safe to repeat; see [control.Page]
	WasSlow bool          `json:"s,omitzero"`  // outcomeSlow has preceded it
	Wait    time.Duration `json:"w,omitzero"`  // from the end of the upload to the response header
	Viewer  netip.Addr    `json:"v,omitzero"`  // set if the response counts towards the page's popularity
}

// recorder takes observations to the account of a replica, which may be on another node.
type recorder interface {
	// slowLimit returns how long a request for a path may wait for its response header.
	slowLimit(path string) time.Duration
	record(o observation, now time.Time)
}

// countedPath returns a request's escaped path, truncated to maxCountedPath.
func countedPath(r *http.Request) string {
	path := cmp.Or(r.URL.EscapedPath(), "/")
	return path[:min(len(path), maxCountedPath)]
}

// isPlainGet reports whether a request is a GET with no query, body, cookie, credentials or upgrade.
func isPlainGet(r *http.Request) bool {
	if r.Method != http.MethodGet || r.URL.RawQuery != "" || r.URL.ForceQuery || r.ContentLength != 0 {
		return false
	}
	return r.Header["Cookie"] == nil && r.Header["Authorization"] == nil && r.Header["Upgrade"] == nil
}

func outcomeOf(response *http.Response) outcome {
	switch status := response.StatusCode; {
	case status >= http.StatusInternalServerError:
		return outcomeError
	case status == http.StatusNotFound:
		return outcomeNotFound
	case status >= http.StatusBadRequest:
		return outcomeNeutral
	case hasGRPCFault(response.Header):
		return outcomeError
	}
	return outcomeFound
}

// hasGRPCFault reports whether a header or trailer has the status Unknown, DeadlineExceeded, Unimplemented, Internal, Unavailable or
// DataLoss.
func hasGRPCFault(header http.Header) bool {
	status := header["Grpc-Status"]
	if len(status) == 0 {
		return false
	}
	switch status[0] {
	case "2", "4", "12", "13", "14", "15":
		return true
	}
	return false
}

// isRepeatable reports whether a response makes its page one that a release may request. Applications count or limit downloads.
func isRepeatable(response *http.Response) bool {
	return response.StatusCode == http.StatusOK && !isEventStream(response.Header) && response.Header["Content-Disposition"] == nil
}

func isEventStream(header http.Header) bool {
	mediaType, _, _ := strings.Cut(header.Get("Content-Type"), ";")
	return strings.EqualFold(strings.TrimSpace(mediaType), "text/event-stream")
}
