CREATE TABLE products (id integer PRIMARY KEY, name text NOT NULL, cents integer NOT NULL);
CREATE TABLE orders (id text PRIMARY KEY, product integer NOT NULL REFERENCES products, cents integer NOT NULL);

INSERT INTO products SELECT n, 'Product ' || n, 100 + 25 * n FROM generate_series(1, 100) AS n;
