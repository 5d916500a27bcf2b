/** The absolute path of the `fanfare` binary. Importing this module throws if the platform has none. */
export const binaryPath: string;
