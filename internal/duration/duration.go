// Package duration parses and formats durations such as 30s, 1h30m, 2d12h and 0.25.
package duration

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// suspect is the number of seconds above which a bare number looks like milliseconds.
const suspect = 3600

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// Parse accepts Go's duration syntax, optionally preceded by weeks (w) and days (d), or a bare
// number of seconds as in flock and sleep. It rejects negative durations. The warning is not empty
// if a bare number was probably meant in another unit.
func Parse(s string) (d time.Duration, warning string, err error) {
	if seconds, err := number(s); err == nil {
		if seconds*float64(time.Second) >= math.MaxInt64 {
			return 0, "", fmt.Errorf("%q is too long; the maximum is 292 years", s)
		}
		d = time.Duration(math.Round(seconds * float64(time.Second)))
		if seconds > suspect {
			warning = fmt.Sprintf("%s is read as seconds (%s); add a unit to be explicit, such as %sms", s, Format(d), s)
		}
		return d, warning, nil
	}
	d, err = withDays(s)
	if err != nil {
		return 0, "", err
	}
	return d, "", nil
}

// ParseTTL is like Parse, for the TTL of a renewed lock. It rejects a bare number that was probably
// meant as milliseconds, with which a crashed host would keep its lock for hours.
func ParseTTL(s string) (time.Duration, error) {
	d, warning, err := Parse(s)
	if warning != "" {
		return 0, fmt.Errorf("%[1]s looks like milliseconds, but a number is read as seconds: write %[1]sms, or %[1]ss if you mean %[2]s", s, Format(d))
	}
	return d, err
}

// number parses digits with an optional decimal point. ParseFloat alone would also accept 1e9 and
// inf.
func number(s string) (float64, error) {
	if strings.Trim(s, "0123456789.") != "" {
		return 0, strconv.ErrSyntax
	}
	return strconv.ParseFloat(s, 64)
}

func withDays(s string) (time.Duration, error) {
	invalid := fmt.Errorf("invalid duration %q: use 250ms, 30s, 10m, 1h30m, 2d, 1w or a number of seconds", s)
	var sum time.Duration
	rest := s
	for _, unit := range []struct {
		letter string
		length time.Duration
	}{{"w", week}, {"d", day}} {
		count, after, ok := strings.Cut(rest, unit.letter)
		if !ok {
			continue
		}
		n, err := number(count)
		if err != nil {
			return 0, invalid
		}
		if n*float64(unit.length)+float64(sum) >= math.MaxInt64 {
			return 0, fmt.Errorf("%q is too long; the maximum is 292 years", s)
		}
		sum, rest = sum+time.Duration(n*float64(unit.length)), after
		if rest == "" {
			return sum, nil
		}
	}
	d, err := time.ParseDuration(rest)
	if err != nil || d < 0 || strings.HasPrefix(rest, "+") || sum+d < 0 {
		return 0, invalid
	}
	return sum + d, nil
}

// Format rounds d to at most two nonzero units: 26s, 3m12s, 2h14m, 3d4h.
func Format(d time.Duration) string {
	switch {
	case d < 0:
		return "0s"
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	case d < 10*time.Second:
		return d.Round(10 * time.Millisecond).String()
	case d < time.Minute:
		return d.Round(time.Second).String()
	case d < time.Hour:
		return twoUnits(d, time.Minute, "m", time.Second, "s")
	case d < day:
		return twoUnits(d, time.Hour, "h", time.Minute, "m")
	}
	return twoUnits(d, day, "d", time.Hour, "h")
}

// Exact is like Format but does not round, so Parse returns d for the result.
func Exact(d time.Duration) string {
	text := Format(d)
	if read, _, err := Parse(text); err == nil && read == d {
		return text
	}
	return d.String()
}

func twoUnits(d, big time.Duration, bigName string, small time.Duration, smallName string) string {
	d = d.Truncate(small)
	s := strconv.Itoa(int(d/big)) + bigName
	if rest := d % big / small; rest > 0 {
		s += strconv.Itoa(int(rest)) + smallName
	}
	return s
}
