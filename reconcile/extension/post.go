package extension

import (
	"fmt"
	"io"
	"net/http"
	"time"
)

// postClient does not follow redirects, so that data only goes to the URL that the operator configured.
var postClient = &http.Client{
	Timeout:       10 * time.Second,
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// Refused is the error that [Post] returns for a non-2xx response.
type Refused struct{ Status int }

func (r Refused) Error() string {
	return fmt.Sprintf("server returned %d %s", r.Status, http.StatusText(r.Status))
}

// Post sends a request to a webhook or audit endpoint. It returns [Refused] for a non-2xx response.
func Post(request *http.Request) error {
	response, err := postClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	_, _ = io.CopyN(io.Discard, response.Body, 64<<10)
	if response.StatusCode/100 != 2 {
		return Refused{response.StatusCode}
	}
	return nil
}
