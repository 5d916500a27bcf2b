// The tenants and their users, which a real application has in its database.

export interface User {
  /** The `sub` of the user's tokens, so it is unique across tenants. */
  id: string;
  name: string;
  tenant: string;
}

export const TENANTS: Record<string, string> = { acme: "Acme", birch: "Birch & Co" };

export const USERS: User[] = [
  { id: "anna", name: "Anna", tenant: "acme" },
  { id: "ben", name: "Ben", tenant: "acme" },
  { id: "cleo", name: "Cleo", tenant: "birch" },
  { id: "dan", name: "Dan", tenant: "birch" },
];

export const findUser = (id: unknown): User | undefined => USERS.find((user) => user.id === id);

export const nameOf = (id: string | undefined): string => findUser(id)?.name ?? "Somebody";
