package fence

import (
	"errors"
	"net/http"
)

// Header is the HTTP request header that carries the [Token].
const Header = "Redlatch-Fence"

// SetHeader sets [Header] to the token of h.
func SetHeader(r *http.Request, h Hold) { r.Header.Set(Header, Of(h).String()) }

// FromRequest returns the request's token, or an error if it is missing, invalid or repeated.
func FromRequest(r *http.Request) (Token, error) {
	switch fields := r.Header.Values(Header); len(fields) {
	case 0:
		return Token{}, errMissing
	case 1:
		t, err := Parse(fields[0])
		if err == nil && t == (Token{}) {
			err = errors.New("the zero fencing token does not permit writes")
		}
		return t, err
	}
	return Token{}, errors.New("more than one " + Header)
}

var errMissing = errors.New("the request has no " + Header + " header: acquire the lock and send its fence with fence.SetHeader")

// Handler passes a request to next if r accepts its token for the resource named by the resource
// function. It responds with 428 if the token is missing, 400 if it is invalid and 412 if it is
// stale. GET, HEAD and OPTIONS requests need no token.
func Handler(r *Register, resource func(*http.Request) string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		switch req.Method {
		case http.MethodGet, http.MethodHead, http.MethodOptions:
			next.ServeHTTP(w, req)
			return
		}
		t, err := FromRequest(req)
		if err == nil {
			err = r.Write(resource(req), t, func() error {
				next.ServeHTTP(w, req)
				return nil
			})
		}
		if err != nil {
			http.Error(w, err.Error(), status(err))
		}
	})
}

func status(err error) int {
	switch {
	case errors.Is(err, errMissing):
		return http.StatusPreconditionRequired
	case errors.Is(err, ErrStale):
		return http.StatusPreconditionFailed
	}
	return http.StatusBadRequest
}
