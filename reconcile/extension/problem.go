package extension

import "net/http"

// WriteProblem sends err as the API's problem+json response. It is for routes that are served beside [Host.Handler].
func (h *Host) WriteProblem(w http.ResponseWriter, r *http.Request, err error) {
	h.writeError(w, r, err)
}
