package access

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const sessionTTL = 12 * time.Hour

// startSession sets a cookie that holds an expiry time and a random ID, signed with the token. The
// server does not store it, so sessions survive a restart, work on every replica and all end when the
// token changes.
func startSession(w http.ResponseWriter, r *http.Request, token string) {
	id := strconv.FormatInt(time.Now().Add(sessionTTL).Unix(), 10) + "-" + rand.Text()
	c := sessionCookie(r, token)
	c.Value = id + "." + sign(token, id)
	c.MaxAge = int(sessionTTL.Seconds())
	http.SetCookie(w, c)
}

// endSession deletes the cookie, and makes this server reject copies of it until it expires.
func (a *authenticator) endSession(w http.ResponseWriter, r *http.Request, s session) {
	a.signedOut.Store(s, nil)
	time.AfterFunc(sessionTTL, func() { a.signedOut.Delete(s) })
	c := sessionCookie(r, a.Token)
	c.MaxAge = -1
	http.SetCookie(w, c)
}

// A session is the signed part of a cookie.
type session string

// findSession returns the request's session, and reports whether it is valid.
func (a *authenticator) findSession(r *http.Request) (session, bool) {
	c, err := r.Cookie(cookieName(a.Token))
	if err != nil {
		return "", false
	}
	id, signature, _ := strings.Cut(c.Value, ".")
	expiry, _, _ := strings.Cut(id, "-")
	seconds, err := strconv.ParseInt(expiry, 10, 64)
	isSigned := hmac.Equal([]byte(signature), []byte(sign(a.Token, id)))
	_, isSignedOut := a.signedOut.Load(session(id))
	return session(id), err == nil && isSigned && !isSignedOut && time.Now().Unix() < seconds
}

// sessionCookie sets no Path, so the browser limits the cookie to the directory of the sign-in URL,
// including any proxy prefix.
func sessionCookie(r *http.Request, token string) *http.Cookie {
	return &http.Cookie{
		Name:     cookieName(token),
		HttpOnly: true,
		SameSite: http.SameSiteLaxMode, // links from alerts open without another sign-in
		Secure:   r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https://"),
	}
}

// cookieName depends on the token, because servers on different ports of a host share cookies.
func cookieName(token string) string {
	return "redlatch_" + sign(token, "cookie name")[:8]
}

func sign(token, message string) string {
	mac := hmac.New(sha256.New, []byte(token))
	mac.Write([]byte(message))
	return hex.EncodeToString(mac.Sum(nil))
}
