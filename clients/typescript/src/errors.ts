import { inspect } from 'node:util';

/** gRPC's statuses, in the order of their numbers from 1. */
// prettier-ignore
export const STATUSES = [
  'Canceled', 'Unknown', 'InvalidArgument', 'DeadlineExceeded', 'NotFound', 'AlreadyExists', 'PermissionDenied',
  'ResourceExhausted', 'FailedPrecondition', 'Aborted', 'OutOfRange', 'Unimplemented', 'Internal', 'Unavailable',
  'DataLoss', 'Unauthenticated',
] as const;

export type Status = (typeof STATUSES)[number];

/** A failed call or record. */
export class AnabranchError extends Error {
  override readonly name = 'AnabranchError';
  /** The AWS error code, the gRPC status without one, or `TimedOut`, `Closed` or `DuplicateWorkerName`. */
  readonly code: string;
  /** Set if a whole call has failed. */
  readonly status: Status | undefined;
  /** Marks a record with an unknown outcome. Putting it again can store it twice. */
  readonly mayBeStored: boolean;

  constructor(code: string, message: string, details: { status?: Status | undefined; mayBeStored?: boolean } = {}) {
    super(message);
    this.code = code;
    this.status = details.status;
    this.mayBeStored = details.mayBeStored ?? false;
  }

  override toString(): string {
    return `${this.code}: ${this.message}`;
  }
}

export function callError(status: Status, message: string): AnabranchError {
  return new AnabranchError(status, message, { status });
}

/** Any other failure of a call, such as a reset of its stream, counts as a temporary one. */
export function toError(reason: unknown): AnabranchError {
  return reason instanceof AnabranchError ? reason : callError('Unknown', String(reason));
}

/** Checks a setting, because JavaScript has no compiler that would. The default limit is that of a timer. */
export function inRange(name: string, value: number, lowest = 0, highest = 2 ** 31 - 1): number {
  if (typeof value !== 'number' || !(value >= lowest && value <= highest)) {
    throw new RangeError(`${name} must be a number from ${lowest} to ${highest}, not ${inspect(value)}`);
  }
  return value;
}

/** An ignored option, such as the AWS SDK's `endpoint`, could send records to another cluster. */
export function checkOptions<Options extends object>(
  owner: string,
  options: Options,
  known: readonly (keyof Options)[],
): void {
  const unknown =
    typeof options === 'object' ? Object.keys(options).find((name) => !known.includes(name as keyof Options)) : options;
  if (unknown !== undefined) {
    throw new TypeError(`a ${owner} has no option ${inspect(unknown)}: pass an object with any of ${known.join(', ')}`);
  }
}
