CREATE TABLE IF NOT EXISTS orders (
  id bigint GENERATED ALWAYS AS IDENTITY (START WITH 1001) PRIMARY KEY,
  customer text NOT NULL,
  product text NOT NULL,
  state text NOT NULL DEFAULT 'placed' CHECK (state IN ('placed', 'packed', 'shipped', 'delivered'))
);
CREATE INDEX IF NOT EXISTS orders_of_customer ON orders (customer, id);
