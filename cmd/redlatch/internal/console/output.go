package console

import "io"

// Output is where data go. Verbs print it in many places, and the program must not say that
// all went well if it could not be written: a full disk behind "redlatch ls > file".
type Output struct {
	w   io.Writer
	Err error // the first
}

func (o *Output) Write(text []byte) (int, error) {
	n, err := o.w.Write(text)
	if err != nil && o.Err == nil {
		o.Err = err
	}
	return n, err
}
