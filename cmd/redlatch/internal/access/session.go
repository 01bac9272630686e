package access

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const sessionTTL = 12 * time.Hour

// startSession sets a cookie that holds an expiry time signed with the token. The server keeps no
// state, so sessions survive a restart, work on every replica and all end when the token changes.
func startSession(w http.ResponseWriter, r *http.Request, token string) {
	expiry := strconv.FormatInt(time.Now().Add(sessionTTL).Unix(), 10)
	c := sessionCookie(r, token)
	c.Value = expiry + "." + sign(token, expiry)
	c.MaxAge = int(sessionTTL.Seconds())
	http.SetCookie(w, c)
}

func endSession(w http.ResponseWriter, r *http.Request, token string) {
	c := sessionCookie(r, token)
	c.MaxAge = -1
	http.SetCookie(w, c)
}

func hasSession(r *http.Request, token string) bool {
	c, err := r.Cookie(cookieName(token))
	if err != nil {
		return false
	}
	expiry, signature, _ := strings.Cut(c.Value, ".")
	seconds, err := strconv.ParseInt(expiry, 10, 64)
	return err == nil && hmac.Equal([]byte(signature), []byte(sign(token, expiry))) && time.Now().Unix() < seconds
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
