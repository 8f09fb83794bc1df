package anabranch

import "encoding/binary"

const (
	limbBase   = 100_000_000
	limbDigits = 8
	limbs      = 8
)

// What a record's counter and its arrival second add to its sequence number, lowest limb first: 2^80 and 2^36.
var (
	counterStep = []uint64{74706176, 96146291, 20892581, 1}
	secondStep  = []uint64{19476736, 687}
)

// decimal calculates sequence numbers. With math/big, their digits would cost more than all other work for a record.
type decimal struct {
	limbs  [limbs]uint64 // The lowest first.
	digits [limbs * limbDigits]byte
}

// parseDecimal takes the server's text, which has at most 56 digits.
func parseDecimal(text string) (d decimal) {
	for at := range d.digits {
		d.digits[at] = '0'
	}
	copy(d.digits[max(len(d.digits)-len(text), 0):], text)
	for at, digit := range d.digits {
		limb := &d.limbs[limbs-1-at/limbDigits]
		*limb = *limb*10 + uint64(digit-'0')
	}
	return d
}

// add rewrites only the digits that change.
func (d *decimal) add(step []uint64, times uint64) {
	for shift := 0; times > 0; shift, times = shift+1, times/limbBase {
		factor := times % limbBase
		var carry uint64
		for at := shift; at < limbs && (at-shift < len(step) || carry > 0); at++ {
			sum := d.limbs[at] + carry
			if at-shift < len(step) {
				sum += step[at-shift] * factor
			}
			carry = sum / limbBase
			d.limbs[at] = sum - carry*limbBase
			binary.LittleEndian.PutUint64(d.digits[(limbs-1-at)*limbDigits:], eightDigits(d.limbs[at]))
		}
	}
}

// text is valid until the next add.
func (d *decimal) text() []byte {
	start := 0
	if d.limbs[limbs-1] == 0 {
		start = limbDigits
	}
	for start < len(d.digits)-1 && d.digits[start] == '0' {
		start++
	}
	return d.digits[start:]
}

// eightDigits halves the number three times, and divides all parts with one multiplication each time.
func eightDigits(limb uint64) uint64 {
	fours := limb/10_000 | limb%10_000<<32
	high := fours * 10486 >> 20 & 0x0000007f_0000007f
	twos := high | (fours-high*100)<<16
	high = twos * 103 >> 10 & 0x000f_000f_000f_000f
	return high | (twos-high*10)<<8 | 0x30303030_30303030
}
